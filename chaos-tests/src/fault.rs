//! Every kind of fault: its name, what it needs of the machine, and whom it may strike beside others.
//!
//! Invariant: a kind is listed once, in [`ALL`]; a run deals from that list and says which it skipped.

use crate::world::capability::Means;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Kind {
    /// Frames of a link come late.
    Delay,
    /// Frames of a link are lost.
    Loss,
    /// Frames of a link come twice.
    Duplicate,
    /// Frames of a link overtake each other.
    Reorder,
    /// Bits of frames flip.
    Corrupt,
    /// A link carries few bits a second; frames queue, and are lost where too many do.
    Narrow,
    /// Nothing passes between two halves of the cluster.
    Partition,
    /// Nothing passes from one node to another; it does the other way.
    OneWay,
    /// The node that leads is cut off from all others.
    IsolateLeader,
    /// A node's connections are reset.
    Reset,
    /// All subscribers drop their connections and come back at once.
    Storm,
    /// A process is killed.
    Kill,
    /// All processes are killed.
    KillAll,
    /// A node is asked to end, and started again.
    Restart,
    /// A process is stopped and goes on.
    Pause,
    /// A node has a tenth of a processor, or less until it is throttled.
    Cpu,
    /// A node's memory is limited below what it uses.
    Memory,
    /// A node runs out of descriptors.
    Descriptors,
    /// Nobody reads what a node says.
    LogStall,
    /// One machine loses power.
    Power,
    /// The largest minority of machines lose power.
    PowerMinority,
    /// All machines lose power.
    PowerAll,
    /// A disk fills up.
    DiskFull,
    /// A disk has no inodes left.
    Inodes,
    /// A disk is slow.
    DiskSlow,
    /// A disk's syncs fail.
    SyncError,
    /// A node's clock steps.
    Clock,
    /// The name server takes long, and a node has to ask it for all others.
    SlowNames,
    /// A stopped node's files are damaged.
    Damage,
    /// A stopped node's disk is emptied.
    Wipe,
    /// A stopped node's disk is replaced by an older copy of itself.
    OldDisk,
}

/// All of them.
pub(crate) const ALL: &[Kind] = &[
    Kind::Delay,
    Kind::Loss,
    Kind::Duplicate,
    Kind::Reorder,
    Kind::Corrupt,
    Kind::Narrow,
    Kind::Partition,
    Kind::OneWay,
    Kind::IsolateLeader,
    Kind::Reset,
    Kind::Storm,
    Kind::Kill,
    Kind::KillAll,
    Kind::Restart,
    Kind::Pause,
    Kind::Cpu,
    Kind::Memory,
    Kind::Descriptors,
    Kind::LogStall,
    Kind::Power,
    Kind::PowerMinority,
    Kind::PowerAll,
    Kind::DiskFull,
    Kind::Inodes,
    Kind::DiskSlow,
    Kind::SyncError,
    Kind::Clock,
    Kind::SlowNames,
    Kind::Damage,
    Kind::Wipe,
    Kind::OldDisk,
];

/// What a kind takes for itself while it is under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Takes {
    /// Links of the switch.
    Links,
    /// One node's process and disk.
    Node,
    /// All processes.
    Nodes,
    /// One node's disk for good: until another has taken its place in the cluster, no other disk may be.
    Disk,
    /// Nothing: it lasts no time.
    Nothing,
}

impl Kind {
    /// Its name in histories and reports.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Delay => "delay",
            Self::Loss => "loss",
            Self::Duplicate => "duplicate",
            Self::Reorder => "reorder",
            Self::Corrupt => "corrupt",
            Self::Narrow => "narrow",
            Self::Partition => "partition",
            Self::OneWay => "one-way",
            Self::IsolateLeader => "isolate-leader",
            Self::Reset => "reset",
            Self::Storm => "storm",
            Self::Kill => "kill",
            Self::KillAll => "kill-all",
            Self::Restart => "restart",
            Self::Pause => "pause",
            Self::Cpu => "cpu",
            Self::Memory => "memory",
            Self::Descriptors => "descriptors",
            Self::LogStall => "log-stall",
            Self::Power => "power",
            Self::PowerMinority => "power-minority",
            Self::PowerAll => "power-all",
            Self::DiskFull => "disk-full",
            Self::Inodes => "inodes",
            Self::DiskSlow => "disk-slow",
            Self::SyncError => "sync-error",
            Self::Clock => "clock",
            Self::SlowNames => "slow-names",
            Self::Damage => "damage",
            Self::Wipe => "wipe",
            Self::OldDisk => "old-disk",
        }
    }

    /// What it needs of the machine, beside what a run needs at all.
    pub(crate) fn needs(self) -> &'static [Means] {
        match self {
            Self::Reset => &[Means::SocketKill],
            Self::Cpu => &[Means::CpuQuota],
            Self::Memory => &[Means::MemoryLimit],
            Self::Descriptors => &[Means::Descriptors],
            Self::Power | Self::PowerMinority | Self::PowerAll => &[Means::PowerCut],
            Self::DiskSlow | Self::SyncError | Self::Clock => &[Means::Shim],
            _ => &[],
        }
    }

    /// Whether it strikes all replicas or nobody.
    pub(crate) fn takes_all(self) -> bool {
        matches!(self, Self::KillAll | Self::PowerAll)
    }

    /// What it takes for itself.
    pub(crate) fn takes(self) -> Takes {
        match self {
            Self::Delay
            | Self::Loss
            | Self::Duplicate
            | Self::Reorder
            | Self::Corrupt
            | Self::Narrow
            | Self::Partition
            | Self::OneWay
            | Self::IsolateLeader => Takes::Links,
            Self::Reset | Self::Storm => Takes::Nothing,
            Self::Kill
            | Self::Restart
            | Self::Pause
            | Self::Cpu
            | Self::Memory
            | Self::Descriptors
            | Self::LogStall
            | Self::Power
            | Self::DiskFull
            | Self::Inodes
            | Self::DiskSlow
            | Self::SyncError
            | Self::Clock
            | Self::SlowNames => Takes::Node,
            Self::KillAll | Self::PowerMinority | Self::PowerAll => Takes::Nodes,
            Self::Damage | Self::Wipe | Self::OldDisk => Takes::Disk,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::ALL;

    #[test]
    fn names_are_different() {
        let names: BTreeSet<_> = ALL.iter().map(|kind| kind.name()).collect();
        assert_eq!(names.len(), ALL.len());
    }
}
