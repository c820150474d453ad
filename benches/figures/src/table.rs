//! Collects a figure's numbers, and writes them to a CSV file.

use std::fmt::Write as _;
use std::path::Path;

use crate::sim::Done;
use crate::stat::Stat;

/// A table with one row for each series, `x` and measure. It has the mean, minimum and maximum over
/// the seeds.
pub struct Table {
    x: &'static str,
    seeds: u64,
    rows: Vec<Row>,
}

struct Row {
    series: String,
    x: f64,
    measure: String,
    stat: Option<Stat>,
}

impl Table {
    /// `x` is the name of the second column, with its unit.
    pub fn new(x: &'static str, seeds: u64) -> Self {
        Self {
            x,
            seeds,
            rows: Vec::new(),
        }
    }

    pub fn row(&mut self, series: &str, x: f64, measure: &str, stat: Option<Stat>) {
        self.rows.push(Row {
            series: series.to_owned(),
            x,
            measure: measure.to_owned(),
            stat,
        });
    }

    /// Returns `None` if no run had a value.
    ///
    /// # Panics
    /// Panics if the table has no such row.
    pub fn get(&self, series: &str, x: f64, measure: &str) -> Option<Stat> {
        let mut rows = self.rows.iter();
        let row = rows.find(|row| row.series == series && row.x == x && row.measure == measure);
        row.unwrap_or_else(|| panic!("no row has {series}, {x} and {measure}"))
            .stat
    }

    /// Formats a row for a page: its mean, and its range if the runs differ.
    pub fn cell(&self, series: &str, x: f64, measure: &str, decimals: usize) -> String {
        let stat = self.get(series, x, measure);
        stat.map_or_else(|| "never".to_owned(), |stat| format!("{stat:.decimals$}"))
    }

    pub fn write(&self, folder: &Path, name: &str) -> Done {
        let seeds = self.seeds;
        let mut text = format!("series,{},measure,mean,min,max,seeds\n", self.x);
        for row in &self.rows {
            write!(text, "\"{}\",{},{},", row.series, row.x, row.measure)?;
            match row.stat {
                Some(Stat { mean, low, high }) => {
                    writeln!(text, "{mean:.4},{low:.4},{high:.4},{seeds}")?;
                }
                None => writeln!(text, ",,,{seeds}")?,
            }
        }
        Ok(std::fs::write(folder.join(format!("{name}.csv")), text)?)
    }
}
