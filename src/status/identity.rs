//! The names of the service and of this instance.

use std::{env, fs, process};

use serde::Serialize;

use super::text::Text;

#[derive(Clone, Debug, Serialize)]
pub(super) struct Identity {
    pub(super) service: Text,
    pub(super) instance: Text,
}

impl Identity {
    /// Returns the names of the program and of its host. In Kubernetes, the host is the pod.
    pub(super) fn of_process() -> Self {
        let program = env::current_exe().unwrap_or_default();
        let program = program.file_stem().unwrap_or("service".as_ref());
        let host = fs::read_to_string("/proc/sys/kernel/hostname")
            .or_else(|_| env::var("HOSTNAME"))
            .or_else(|_| env::var("COMPUTERNAME"));
        let host = host.map(|host| format!("{}, ", host.trim()));
        let instance = format!("{}process {}", host.unwrap_or_default(), process::id());
        Self {
            service: Text::new(&program.to_string_lossy()),
            instance: Text::new(&instance),
        }
    }
}
