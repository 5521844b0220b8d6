//! Connections that break, and the dials that replace them.

use std::collections::VecDeque;

use leasehold_proto::wire::call::Connection;

use crate::time::NS_PER_MS;
use crate::world::{Event, World};

impl World<'_> {
    /// Handles a message over a connection whose other end is gone. The host notices at once, or never.
    pub(super) fn refuse_connection(&mut self, host: usize, endpoint: usize, wire: u64) {
        let path = &mut self.paths[host][endpoint];
        if path.up && path.wire == wire {
            let silent = path.dice.percent(25);
            self.break_link(host, endpoint, silent);
        }
    }

    /// Breaks the connection. If `silent`, the client's library reconnects before anybody notices.
    pub(in crate::world) fn break_link(&mut self, host: usize, endpoint: usize, silent: bool) {
        let server = &mut self.servers[endpoint];
        let process = server.connect(host);
        let down = server.down > 0;
        let stamp = self.next_serial();
        let delay_ns = self.plan.network.delay_us_min * 1_000;
        let path = &mut self.paths[host][endpoint];
        path.end_connection(self.now);
        path.stale_arrives = path.dice.percent(30);
        if silent && !down {
            path.process = process;
            path.up = true;
            return;
        }
        path.up = false;
        path.stamp = stamp;
        self.queue.plan(self.now.plus_ns(delay_ns), Event::Broken { host, endpoint, stamp });
    }

    /// Ends the connections of a process that died.
    pub(in crate::world) fn cut(&mut self, host: usize, endpoint: usize) {
        let stamp = self.next_serial();
        let path = &mut self.paths[host][endpoint];
        path.end_connection(self.now);
        path.stale_arrives = path.dice.percent(50);
        path.up = false;
        path.stamp = stamp;
        path.epoch = 0;
        path.dial = None;
        path.is_timed = false;
        path.flights.clear();
    }

    pub(in crate::world) fn handle_broken(&mut self, host: usize, endpoint: usize, stamp: u64) {
        let path = &mut self.paths[host][endpoint];
        if path.stamp != stamp {
            return;
        }
        let fails_at_once = path.dice.percent(60);
        let pause_ms = path.dice.between(1, self.plan.network.reconnect_ms);
        self.note(|_| format!("host {host}: its connection to {endpoint} is broken"));
        // The other calls run into their timeouts.
        let failed = if fails_at_once {
            std::mem::take(&mut self.paths[host][endpoint].flights)
        } else {
            VecDeque::new()
        };
        // As in the client, an endpoint is down only when a dial has failed.
        let is_refused = self.servers[endpoint].down > 0;
        let state = if is_refused { Connection::Down("refused".into()) } else { Connection::Connecting };
        self.tell_connection(host, endpoint, state);
        for flight in failed {
            self.answer_unknown(host, endpoint, &flight, "the connection broke");
        }
        self.connect(host, endpoint, pause_ms);
    }

    /// Schedules an attempt to connect.
    pub(in crate::world) fn connect(&mut self, host: usize, endpoint: usize, after_ms: u64) {
        let stamp = self.next_serial();
        let network = self.plan.network;
        self.paths[host][endpoint].stamp = stamp;
        let after_ns = after_ms * NS_PER_MS + network.delay_us_min * 2_000;
        self.queue.plan(self.now.plus_ns(after_ns), Event::Linked { host, endpoint, stamp });
    }

    pub(in crate::world) fn handle_linked(&mut self, host: usize, endpoint: usize, stamp: u64) {
        if self.paths[host][endpoint].stamp != stamp {
            return;
        }
        if !self.servers[endpoint].is_well() || self.is_cut_off(host, endpoint) {
            self.tell_connection(host, endpoint, Connection::Down("refused".into()));
            let reconnect_ms = self.plan.network.reconnect_ms;
            self.connect(host, endpoint, reconnect_ms.max(5));
            return;
        }
        self.open_connection(host, endpoint);
    }

    /// Changes over to a new connection. The calls over the old one fail.
    pub(in crate::world) fn replace_connection(&mut self, host: usize, endpoint: usize) {
        let failed = std::mem::take(&mut self.paths[host][endpoint].flights);
        self.open_connection(host, endpoint);
        for flight in failed {
            self.answer_unknown(host, endpoint, &flight, "the connection was replaced");
        }
    }

    fn open_connection(&mut self, host: usize, endpoint: usize) {
        let process = self.servers[endpoint].connect(host);
        let path = &mut self.paths[host][endpoint];
        path.end_connection(self.now);
        path.epoch += 1;
        path.up = true;
        path.process = process;
        let epoch = path.epoch;
        self.note(|_| format!("host {host}: connected to {endpoint}"));
        self.tell_connection(host, endpoint, Connection::Up { epoch });
    }
}
