//! Commands that are cut short say so, and nodes that hang hide no other.

use std::{fs::File, io::Write as _};

use tokio::{
    io::{AsyncReadExt as _, copy},
    net::TcpStream,
};

use super::{events::piped, *};

#[tokio::test]
async fn a_signal_is_the_regular_end_of_a_pipe_and_a_failure_within_a_file() {
    let node = Node::replica(&[]).await;
    let grpc = node.at.grpc.to_string();
    let (file, printed) = (Scratch::new(), Scratch::new());
    std::fs::write(file.path(), "1\n".repeat(5_000_000)).expect("writes");
    let (reader, mut writer) = std::io::pipe().expect("a pipe");
    writer.write_all(b"1\n").expect("writes");
    let opened = File::open(file.path()).expect("is there");
    for (input, code) in [(Stdio::from(reader), 0), (opened.into(), 130)] {
        let mut command = halley(&[
            "publish",
            "/a",
            "--lines",
            "--output=json",
            "--server",
            &grpc,
        ]);
        command
            .stdin(input)
            .stdout(File::create(printed.path()).expect("creates"));
        let mut process = Process::start(command);
        let stored = || {
            std::fs::read_to_string(printed.path())
                .expect("reads")
                .lines()
                .count()
        };
        until("an event", async || (stored() > 0).then_some(())).await;
        process.signal(Signal::TERM);
        assert_eq!(process.end().await.code(), Some(code), "{}", process.said());
        if code != 0 {
            let said = until("the error", async || {
                Some(process.said()).filter(|it| it.contains("}}"))
            })
            .await;
            assert_eq!(line(&said)["error"]["code"], "interrupted");
            let go_on = format!("go on with line {} ", stored() + 1);
            assert!(said.contains(&go_on), "{go_on}: {said}");
        }
    }
    for scratch in [file, printed] {
        std::fs::remove_file(scratch.path()).expect("cleans up");
    }
}

#[tokio::test]
async fn a_history_that_breaks_off_prints_what_came_and_fails() {
    let node = Node::replica(&[]).await;
    let grpc = node.at.grpc.to_string();
    let lines = format!("{}\n", "x".repeat(1_000)).repeat(300);
    let published = piped(
        lines.as_bytes(),
        &["/a", "--lines", "--text", "--server", &grpc],
    )
    .await;
    assert_eq!(published.status.code(), Some(0), "{}", stderr(&published));

    let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
        .await
        .expect("a port");
    let relay = listener.local_addr().expect("bound").to_string();
    // One connection, which breaks within the second hundred events.
    let relaying = async {
        let (mut client, _) = listener.accept().await.expect("the command");
        let mut server = TcpStream::connect(&grpc).await.expect("the node");
        let ((mut asked, mut told), (answers, mut asking)) = (client.split(), server.split());
        let mut answers = answers.take(150_000);
        tokio::select! {
            _ = copy(&mut asked, &mut asking) => {}
            _ = copy(&mut answers, &mut told) => {}
        }
    };
    let history = [
        "history",
        "/a",
        "--limit=300",
        "--output=json",
        "--server",
        &relay,
    ];
    let (output, ()) = tokio::join!(run(&history), relaying);
    assert_eq!(output.status.code(), Some(3), "{}", stderr(&output));
    let saved = line(&stdout(&output));
    assert_eq!(saved["events"].as_array().map(Vec::len), Some(100));
    let go_on = format!("--since {}", saved["cursor"].as_str().expect("a cursor"));
    assert!(stderr(&output).contains(&go_on), "{}", stderr(&output));
}

#[tokio::test]
async fn a_node_behind_two_that_hang_is_reached() {
    let node = Node::replica(&[]).await;
    let silent = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").expect("a port"));
    let [one, two] = silent.each_ref().map(|it| it.local_addr().expect("bound"));
    let servers = format!("{one},{two},{}", node.at.grpc);
    let output = run(&["publish", "/a", "1", "--server", &servers]).await;
    assert_eq!(stdout(&output), "/a 1\n", "{}", stderr(&output));
}
