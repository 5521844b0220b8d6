//! Prints a plan, to show what a seed does.

use std::fmt;

use super::Plan;

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, endpoints, names, length, declared_new, assumptions, failovers, .. } = self;
        writeln!(
            f,
            "seed {seed}: {endpoints} endpoints, {names} names, {length} s, assumptions {assumptions:?}, declared new: {declared_new}, for failovers: {failovers}"
        )?;
        writeln!(f, "  {:?}", self.terms)?;
        writeln!(f, "  {:?}", self.work)?;
        writeln!(f, "  {:?}", self.network)?;
        for set in &self.sets {
            writeln!(f, "  servers {set:b} begin as a set")?;
        }
        if let Some(name) = self.busy_name {
            writeln!(f, "  a patch night, in which name {name} is busy")?;
        }
        for crowd in &self.crowds {
            writeln!(f, "  {crowd:?}")?;
        }
        if let Some(machine) = &self.machine {
            writeln!(f, "  {machine:?}")?;
        }
        if self.callers_per_s > 0 {
            writeln!(f, "  {} callers a second", self.callers_per_s)?;
        }
        for link in &self.links {
            writeln!(f, "  {link:?}")?;
        }
        for (place, host) in self.hosts.iter().enumerate() {
            writeln!(f, "  host {place}: {host:?}")?;
        }
        for (place, server) in self.servers.iter().enumerate() {
            writeln!(f, "  server {place}: {server:?}")?;
        }
        for fault in &self.faults {
            writeln!(f, "  {} to {}: {}", fault.from, fault.until, fault.kind)?;
        }
        Ok(())
    }
}
