//! Replicas in one process, with disks, cables and clocks that the tests control.
//!
//! They are one program because each program would compile the cluster, and its share of openraft, anew.

mod cluster;
mod conformance;
mod contacts;
mod disks;
mod due_snapshots;
mod failover;
mod first_leader;
mod forming;
mod full_disks;
mod installing;
mod lines;
mod log_length;
mod messages;
mod old_entries;
mod own_publishes;
mod pace;
mod packets;
mod reads;
mod replacing;
mod retention;
mod shortages;
mod silent;
mod slow_elections;
mod slow_replicas;
mod small_disks;
mod snapshots;
mod spare;
mod spreading;
mod stale_tables;
mod telling;
mod undecided;
mod unfit;
