//! One node of Halley, run as an operator would: its process, started, killed, paused and asked to end.
//!
//! Invariant: a process started here has ended when its [`Node`] is gone; every end is in [`Node::exits`], with who
//! wanted it.

mod asks;
mod exit;
mod limits;
mod reader;

use std::{
    fs::{self, File},
    io::PipeReader,
    net::SocketAddr,
    os::unix::process::ExitStatusExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread::JoinHandle,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail};
use rustix::process::{Pid, Rlimit, Signal, kill_process};

use super::{
    cgroup::Cgroup,
    enter::INSIDE,
    net::{Place, handle},
    shim::{DiskMode, Shim},
};

pub(crate) use exit::Excused;
pub use exit::{Excuse, Exit, Wish};
use reader::Reader;

/// After an end that nobody asked for, a supervised node is started again after this.
const RESTART_AFTER: Duration = Duration::from_secs(2);
/// How often a process is looked at that should end.
const LOOK: Duration = Duration::from_millis(10);

/// What a node is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// Votes and stores.
    Replica,
    /// Serves what it follows.
    Edge,
}

/// Where a node listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// Browsers.
    pub http: SocketAddr,
    /// Back ends and operators.
    pub grpc: SocketAddr,
    /// Other nodes; an edge does not listen there.
    pub peer: SocketAddr,
    /// The platform.
    pub ops: SocketAddr,
}

impl Addresses {
    /// Those of the node at a place.
    pub(crate) fn of(place: Place) -> Self {
        let at = |port| SocketAddr::new(place.address(), port);
        Self {
            http: at(8080),
            grpc: at(9090),
            peer: at(7400),
            ops: at(9100),
        }
    }
}

/// What a node is made of.
#[derive(Debug)]
pub(crate) struct Blueprint {
    /// The program.
    pub(crate) halley: PathBuf,
    /// Its name.
    pub(crate) name: String,
    /// What it is for.
    pub(crate) role: Role,
    /// Where it is.
    pub(crate) place: Place,
    /// The name of its namespace.
    pub(crate) namespace: String,
    /// Its data directory.
    pub(crate) data: PathBuf,
    /// Where its output goes.
    pub(crate) log: PathBuf,
    /// Flags beside those that follow from the above.
    pub(crate) arguments: Vec<String>,
    /// Its limits.
    pub(crate) cgroup: Arc<Cgroup>,
    /// What is loaded before it.
    pub(crate) shim: Shim,
}

/// A node, running or not.
#[derive(Debug)]
pub struct Node {
    plan: Blueprint,
    at: Addresses,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    child: Option<Child>,
    /// Who wants the running process to end.
    wish: Wish,
    /// Why it may end now though nobody wants it to.
    excuse: Option<Excuse>,
    exits: Vec<Exit>,
    starts: u32,
    supervised: bool,
    restart_at: Option<Instant>,
    /// Limit of descriptors before it was changed.
    descriptors: Option<Rlimit>,
    /// Who reads what it says, and the task of doing so for the process that runs.
    reader: Reader,
    reading: Option<JoinHandle<()>>,
}

impl State {
    /// Notes the end of the process if it has ended.
    fn look(&mut self) {
        if let Some(Ok(Some(status))) = self.child.as_mut().map(Child::try_wait) {
            self.note(status);
        }
    }

    fn note(&mut self, status: ExitStatus) {
        self.child = None;
        self.descriptors = None;
        // Its last words are in the log from here on.
        if let Some(reading) = self.reading.take()
            && !self.reader.stalls()
        {
            drop(reading.join());
        }
        self.exits.push(Exit {
            code: status.code(),
            signal: status.signal(),
            at: Instant::now(),
            wish: self.wish,
            excuse: self.excuse,
        });
        if self.supervised && self.wish == Wish::Nobody {
            self.restart_at = Some(Instant::now() + RESTART_AFTER);
        }
    }
}

impl Node {
    /// A node that does not run yet.
    pub(crate) fn new(plan: Blueprint) -> Self {
        let at = Addresses::of(plan.place);
        Self {
            at,
            state: Mutex::default(),
            plan,
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.plan.name
    }

    /// Where it is on the switch.
    pub fn place(&self) -> Place {
        self.plan.place
    }

    /// Where it listens.
    pub fn at(&self) -> Addresses {
        self.at
    }

    /// Its data directory; an edge has none.
    pub fn data(&self) -> &Path {
        &self.plan.data
    }

    /// All that its processes said.
    pub fn log(&self) -> &Path {
        &self.plan.log
    }

    /// Its disk and clock as it sees them.
    pub(crate) fn shim(&self) -> &Shim {
        &self.plan.shim
    }

    /// The command that runs it, and what it will say.
    fn command(&self) -> Result<(Command, PipeReader)> {
        // A hangup ends a node on a terminal, and this run may be on one; or it ignores hangups (`nohup`), as its nodes would.
        let mut command = Command::new("env");
        command.args(["--default-signal=HUP", "setsid"]);
        // Not `ip netns exec`: that copies the table of mounts, and such a copy keeps a cut file system alive.
        command.arg("nsenter");
        command.arg(format!("--net={}", handle(&self.plan.namespace).display()));
        command.arg("--").arg(&self.plan.halley).arg("serve");
        command.arg(format!("--node-name={}", self.plan.name));
        command.arg(match self.plan.role {
            Role::Replica => "--role=replica",
            Role::Edge => "--role=edge",
        });
        let mut listeners = vec![("http", self.at.http), ("grpc", self.at.grpc)];
        listeners.push(("ops", self.at.ops));
        if self.plan.role == Role::Replica {
            listeners.push(("peer", self.at.peer));
            command.arg(format!("--data-directory={}", self.plan.data.display()));
        }
        for (listener, address) in listeners {
            command.arg(format!("--listen-{listener}={address}"));
        }
        command
            .arg("--insecure")
            .args(&self.plan.arguments)
            .env_remove(INSIDE);
        tell_nothing(&mut command);
        self.plan.shim.equip(&mut command);
        let (said, out) = std::io::pipe().context("a pipe")?;
        let errors = out.try_clone().context("a pipe")?;
        command.stdin(Stdio::null()).stdout(out).stderr(errors);
        Ok((command, said))
    }

    /// Starts it; nothing happens if it runs.
    ///
    /// # Errors
    /// The program cannot be started.
    pub fn start(&self) -> Result<()> {
        let mut state = self.state();
        state.look();
        state.restart_at = None;
        if state.child.is_some() {
            return Ok(());
        }
        let mut log = File::options();
        let log = log.create(true).append(true).open(&self.plan.log);
        let log = log.context("log of the node")?;
        let (mut command, said) = self.command()?;
        let child = command.spawn().context("setsid")?;
        // With it goes the last end of the pipe that is not the node's.
        drop(command);
        state.reading = Some(state.reader.read(said, log));
        let admitted = self.plan.cgroup.admit(child.id());
        state.child = Some(child);
        state.wish = Wish::Nobody;
        state.starts += 1;
        admitted.with_context(|| format!("control groups of {}", self.plan.name))
    }

    /// SIGKILL, and its end. Takes as long as the kernel holds its threads.
    pub fn kill(&self) {
        let mut state = self.state();
        state.look();
        state.restart_at = None;
        state.wish = Wish::Killed;
        if let Some(child) = &mut state.child {
            drop(child.kill());
            if let Ok(status) = child.wait() {
                state.note(status);
            }
        }
    }

    /// SIGTERM, and its end; SIGKILL if that takes longer than `within`: then the exit has no code. Of a node that has
    /// ended, its last.
    ///
    /// # Errors
    /// It never ran.
    pub async fn terminate(&self, within: Duration) -> Result<Exit> {
        let end = Instant::now() + within;
        let ends = {
            let mut state = self.state();
            state.look();
            state.restart_at = None;
            state.wish = Wish::Asked;
            state.exits.len()
        };
        if self.signal(Signal::TERM).is_err() && self.exits().len() == ends {
            return self
                .last_exit()
                .with_context(|| format!("{} never ran", self.plan.name));
        }
        loop {
            if let Some(exit) = self.exits().get(ends) {
                return Ok(*exit);
            }
            if Instant::now() > end {
                self.kill();
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    /// Sends a signal to its process.
    ///
    /// # Errors
    /// It does not run.
    pub(crate) fn signal(&self, signal: Signal) -> Result<()> {
        let mut state = self.state();
        state.look();
        let pid = state
            .child
            .as_ref()
            .and_then(|child| Pid::from_raw(child.id().cast_signed()));
        let Some(pid) = pid else {
            bail!("{} does not run", self.plan.name);
        };
        kill_process(pid, signal).with_context(|| format!("signal to {}", self.plan.name))
    }

    /// SIGSTOP; nothing happens if it does not run.
    pub fn pause(&self) {
        drop(self.signal(Signal::STOP));
    }

    /// Has each sync that it begins from now on take so many milliseconds more.
    ///
    /// # Errors
    /// What the file system says.
    pub fn delay_syncs(&self, ms: u32) -> Result<()> {
        self.shim().disk(DiskMode::DelayMs(ms))
    }

    /// SIGCONT; nothing happens if it does not run.
    pub fn resume(&self) {
        drop(self.signal(Signal::CONT));
    }

    /// Whether no thread of it runs or is inside a call.
    pub(crate) fn is_stopped(&self) -> bool {
        let Some(pid) = self.pid() else {
            return true;
        };
        let tasks = fs::read_dir(format!("/proc/{pid}/task"));
        tasks.is_ok_and(|mut tasks| {
            tasks.all(|task| {
                let stat = task.and_then(|task| fs::read_to_string(task.path().join("stat")));
                let stat = stat.unwrap_or_default();
                // The name before it is in brackets and may hold anything.
                let state = stat.rsplit_once(") ").map(|(_, rest)| rest.as_bytes()[0]);
                state == Some(b'T')
            })
        })
    }

    /// The number of its process, while it runs.
    pub fn pid(&self) -> Option<u32> {
        let mut state = self.state();
        state.look();
        state.child.as_ref().map(Child::id)
    }

    /// Whether its process runs, paused or not.
    pub fn runs(&self) -> bool {
        self.pid().is_some()
    }

    /// How its processes ended so far, oldest first.
    pub fn exits(&self) -> Vec<Exit> {
        let mut state = self.state();
        state.look();
        state.exits.clone()
    }

    /// How its last process ended, if one has.
    pub fn last_exit(&self) -> Option<Exit> {
        self.exits().last().copied()
    }

    /// Until the guard goes, an end of this kind is what the strike that holds this node has brought about.
    pub(crate) fn excuse(&self, excuse: Excuse) -> Excused<'_> {
        self.set_excuse(Some(excuse));
        Excused::new(self)
    }

    fn set_excuse(&self, excuse: Option<Excuse>) {
        let mut state = self.state();
        state.look();
        state.excuse = excuse;
    }

    /// How often it was started.
    pub(crate) fn starts(&self) -> u32 {
        self.state().starts
    }

    /// Whether its last end was none after which its disk is known to be whole.
    pub(crate) fn unclean(&self) -> bool {
        self.exits().last().is_some_and(|exit| exit.code != Some(0))
    }

    /// Whether it is started again, 2 s after an end that nobody asked for.
    pub(crate) fn supervise(&self, supervised: bool) {
        let mut state = self.state();
        state.supervised = supervised;
        if !supervised {
            state.restart_at = None;
        }
    }

    /// Does what is due: to be called often.
    pub(crate) fn watch(&self) {
        let due = {
            let mut state = self.state();
            state.look();
            state.restart_at.is_some_and(|at| at <= Instant::now())
        };
        if due && self.start().is_err() {
            let mut state = self.state();
            state.restart_at = Some(Instant::now() + RESTART_AFTER);
        }
    }
}

/// What this environment says about Halley is not meant for the program under test.
fn tell_nothing(command: &mut Command) {
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("HALLEY_") {
            command.env_remove(name);
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}
