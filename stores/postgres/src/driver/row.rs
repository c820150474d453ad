//! Rows of any driver.

use tokio_postgres::types::FromSql;

use crate::Error;

/// A row of a result, in PostgreSQL's binary format.
#[derive(Debug)]
pub(crate) enum Row {
    Tokio(tokio_postgres::Row),
    #[cfg(feature = "sqlx-0_9")]
    Sqlx(sqlx::postgres::PgRow),
}

impl Row {
    /// Returns the value of a column.
    pub(crate) fn get<'a, T: FromSql<'a>>(&'a self, column: &str) -> Result<T, Error> {
        match self {
            Self::Tokio(row) => Ok(row.try_get(column)?),
            #[cfg(feature = "sqlx-0_9")]
            Self::Sqlx(row) => Ok(super::sqlx::decode(row, column)?),
        }
    }
}
