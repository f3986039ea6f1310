//! JetStream's turn: three `nats-server` on loopback, one stream of three replicas, and publishers that speak its text
//! protocol. As with Halley, publishers share one connection to each node.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
    sync::mpsc,
    task::JoinSet,
};

use crate::{
    count::{self, Count},
    load::{BYTES, Shape},
    sides::{Measured, Row, SHAPES, processor_time},
    support::{self, At},
};

const PROGRAM: &str = "nats-server";
const NODES: u16 = 3;
/// How long three servers may take to find each other and to make the stream.
const BEGIN: Duration = Duration::from_secs(30);
const STREAM: &str = r#"{"name":"BENCH","subjects":["bench.*"],"num_replicas":3,"storage":"file","retention":"limits"}"#;

/// When a server syncs what it has written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Syncs {
    /// Long after it has answered, which is its default.
    Later,
    /// Before it answers.
    Always,
}

/// What the program says of its version, if it is installed.
pub(crate) fn version() -> Option<String> {
    let asked = Command::new(PROGRAM).arg("--version").output().ok()?;
    let said = String::from_utf8_lossy(&asked.stdout);
    asked.status.success().then(|| said.trim().to_owned())
}

/// Whether [`Syncs::Always`] is a fair comparison in this `version`. Before 2.15 it syncs the stream as well as its Raft log, or lacks
/// the setting.
pub(crate) fn syncs_like_halley(version: &str) -> bool {
    let numbers = version.split(|it: char| !it.is_ascii_digit());
    numbers.filter_map(|it| it.parse::<u32>().ok()).ge([2, 15])
}

/// The program, with a file in `directory` for the setting, which has no flag.
fn syncing_always(directory: &Path) -> Command {
    let file = directory.join("nats.conf");
    std::fs::create_dir_all(directory).expect("the directory can be made");
    std::fs::write(&file, "jetstream { sync_interval: always }\n").expect("it can be written");
    let mut command = Command::new(PROGRAM);
    command.arg("-c").arg(file);
    command
}

/// The servers, ended and their files gone when dropped.
struct Servers {
    children: Vec<Child>,
    ports: Vec<u16>,
    data: PathBuf,
}

impl Servers {
    fn start(data: PathBuf, syncs: Syncs) -> Self {
        let base = support::ports::free(NODES);
        let client = |node| base + node * support::ports::NODE;
        let routes: Vec<String> = (0..NODES)
            .map(|node| format!("nats://127.0.0.1:{}", client(node) + 1))
            .collect();
        let start = |node: u16| {
            let name = format!("n{node}");
            let mut command = match syncs {
                Syncs::Later => Command::new(PROGRAM),
                Syncs::Always => syncing_always(&data.join(&name)),
            };
            command.args([
                "-a",
                "127.0.0.1",
                "-js",
                "-n",
                &name,
                "--cluster_name",
                "bench",
            ]);
            command.args(["-p", &client(node).to_string()]);
            command.arg("-sd").arg(data.join(&name));
            command.args(["--cluster", &routes[usize::from(node)]]);
            command.args(["--routes", &routes.join(",")]);
            let command = command.stdin(Stdio::null()).stdout(Stdio::null());
            command.stderr(Stdio::null()).spawn().expect("it starts")
        };
        Self {
            children: (0..NODES).map(start).collect(),
            ports: (0..NODES).map(client).collect(),
            data,
        }
    }

    fn pids(&self) -> Vec<i32> {
        let pid = |child: &Child| i32::try_from(child.id()).expect("a process number");
        self.children.iter().map(pid).collect()
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        for child in &mut self.children {
            let _ended_already = child.kill();
            let _ended_already = child.wait();
        }
        let _never_made = std::fs::remove_dir_all(&self.data);
    }
}

pub(crate) fn turn(syncs: Syncs, root: &Path, time: Duration) -> Vec<(Row, Measured)> {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let servers = Servers::start(root.join("jetstream"), syncs);
    let leader = runtime.block_on(begin(&servers.ports));
    let pids = servers.pids();
    let measure = |first: At, shape| {
        let mut ports = servers.ports.clone();
        first.put_first(&mut ports, leader);
        let publish = |count: &Count| publish(&ports, Row::shape(shape), count);
        let (rate, cpu) = runtime.block_on(count::rate(publish, time, || processor_time(&pids)));
        Measured::Rate(rate, cpu)
    };
    let single = At::BOTH.map(|at| (Row::Single(at), measure(at, (1, 1))));
    let many = SHAPES.map(|it| (Row::Stream(it.0, it.1), measure(At::Follower, it)));
    [single, many].concat()
}

/// The number of the server that leads the stream of which this `answer` tells.
fn leader_in(answer: &[u8]) -> Option<usize> {
    let stream: serde_json::Value = serde_json::from_slice(answer).ok()?;
    let name = stream["cluster"]["leader"].as_str()?;
    name.strip_prefix('n')?.parse().ok()
}

/// Makes the stream, again and again until the servers have found each other; the number of its leader.
async fn begin(ports: &[u16]) -> usize {
    let began = Instant::now();
    loop {
        assert!(began.elapsed() < BEGIN, "JetStream does not begin");
        tokio::time::sleep(Duration::from_millis(500)).await;
        let Ok(stream) = TcpStream::connect(("127.0.0.1", ports[0])).await else {
            continue;
        };
        let (mut connection, up) = Connection::over(stream);
        let mut answers = connection.answers(0);
        let reading = tokio::spawn(connection.read());
        let length = STREAM.len();
        let create = format!("PUB $JS.API.STREAM.CREATE.BENCH _INBOX.b.0 {length}\r\n{STREAM}\r\n");
        up.send(create.into_bytes()).expect("it is connected");
        let answer = tokio::time::timeout(Duration::from_secs(5), answers.recv()).await;
        reading.abort();
        if let Ok(Some(answer)) = answer
            && let Some(leader) = leader_in(&answer)
        {
            return leader;
        }
    }
}

/// One connection; its answers go to the publishers that share it.
struct Connection {
    lines: BufReader<tokio::net::tcp::OwnedReadHalf>,
    up: mpsc::UnboundedSender<Vec<u8>>,
    waiting: BTreeMap<usize, mpsc::UnboundedSender<Vec<u8>>>,
}

impl Connection {
    /// Greets the server. What is sent to the second is written, as much at a time as waits.
    fn over(stream: TcpStream) -> (Self, mpsc::UnboundedSender<Vec<u8>>) {
        stream.set_nodelay(true).expect("a socket");
        let (down, mut socket) = stream.into_split();
        let (up, mut queued) = mpsc::unbounded_channel::<Vec<u8>>();
        tokio::spawn(async move {
            while let Some(mut bytes) = queued.recv().await {
                while let Ok(more) = queued.try_recv() {
                    bytes.extend(more);
                }
                if socket.write_all(&bytes).await.is_err() {
                    return;
                }
            }
        });
        let hello = "CONNECT {\"verbose\":false}\r\n";
        up.send(hello.into()).expect("it was just made");
        let connection = Self {
            lines: BufReader::new(down),
            up: up.clone(),
            waiting: BTreeMap::new(),
        };
        (connection, up)
    }

    /// What is answered to `publisher`. No other connection subscribes to it: the servers would send each answer there too.
    fn answers(&mut self, publisher: usize) -> mpsc::UnboundedReceiver<Vec<u8>> {
        let subscribe = format!("SUB _INBOX.b.{publisher} {publisher}\r\n");
        self.up.send(subscribe.into()).expect("it is connected");
        let (answer, answers) = mpsc::unbounded_channel();
        self.waiting.insert(publisher, answer);
        answers
    }

    async fn read(mut self) {
        let mut line = String::new();
        while self
            .lines
            .read_line(&mut line)
            .await
            .is_ok_and(|read| read > 0)
        {
            let mut words = line.split_whitespace();
            match words.next() {
                Some("PING") => drop(self.up.send(b"PONG\r\n".to_vec())),
                Some("MSG") => {
                    let publisher = words.next().and_then(|name| name.rsplit('.').next());
                    let publisher: usize = publisher.expect("a name").parse().expect("ours");
                    let length: usize = words.last().expect("a length").parse().expect("a number");
                    let mut body = vec![0; length + 2];
                    self.lines.read_exact(&mut body).await.expect("the body");
                    let waiting = self.waiting.get(&publisher);
                    let _over = waiting.expect("a publisher of this connection").send(body);
                }
                _ => {}
            }
            line.clear();
        }
    }
}

/// Publishers over all nodes; those of one node share a connection.
fn publish(ports: &[u16], shape: Shape, count: &Count) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    for (place, port) in ports.iter().copied().enumerate() {
        let (nodes, count) = (ports.len(), count.clone());
        tasks.spawn(async move {
            let stream = TcpStream::connect(("127.0.0.1", port)).await;
            let (mut connection, up) = Connection::over(stream.expect("the server is there"));
            let mut publishers = JoinSet::new();
            for publisher in (place..shape.publishers).step_by(nodes) {
                let answers = connection.answers(publisher);
                let publishing = publisher_of(shape, publisher, up.clone(), answers, count.clone());
                publishers.spawn(publishing);
            }
            let reading = tokio::spawn(connection.read());
            while let Some(ended) = publishers.join_next().await {
                ended.expect("a publisher does not panic");
            }
            assert!(!reading.is_finished(), "a connection has failed");
            reading.abort();
        });
    }
    tasks
}

async fn publisher_of(
    shape: Shape,
    publisher: usize,
    up: mpsc::UnboundedSender<Vec<u8>>,
    mut answers: mpsc::UnboundedReceiver<Vec<u8>>,
    count: Count,
) {
    let data = "x".repeat(BYTES);
    let (mut sent, mut flying) = (0, 0);
    // It waits for every answer: with some lost, fewer would have been in flight than the row says.
    loop {
        while !count.is_over() && flying < shape.in_flight {
            let channel = (publisher * 61 + sent) % shape.channels;
            let event = format!("PUB bench.{channel} _INBOX.b.{publisher} {BYTES}\r\n{data}\r\n");
            up.send(event.into_bytes()).expect("it is connected");
            (sent, flying) = (sent + 1, flying + 1);
        }
        if flying == 0 {
            return;
        }
        let answer = answers.recv().await.expect("it is connected");
        assert!(
            answer.starts_with(b"{\"stream\""),
            "{}",
            String::from_utf8_lossy(&answer)
        );
        flying -= 1;
        count.note();
    }
}
