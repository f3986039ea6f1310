//! `publish --lines`, `subscribe`, `history` and `channels` as people use them.

use std::{
    fs::File,
    io::{BufRead as _, BufReader, PipeWriter, Write as _, pipe},
    process::{Output, Stdio},
};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::*;

/// Runs `halley publish` with `input` on standard input.
pub(super) async fn piped(input: &[u8], arguments: &[&str]) -> Output {
    let mut command = halley(&[&["publish"], arguments].concat());
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().expect("starts");
    let mut stdin = child.stdin.take().expect("a pipe");
    let input = input.to_vec();
    let ended = tokio::task::spawn_blocking(move || {
        // The command may end before it has read all.
        let _ended_early = stdin.write_all(&input);
        drop(stdin);
        child.wait_with_output()
    });
    support::within("halley publish", ended)
        .await
        .expect("no panic")
        .expect("ends")
}

/// Data and offsets of all that a channel has.
async fn stored(grpc: &str, channel: &str) -> Vec<(u64, Value)> {
    let history = ["history", channel, "--limit", "1000"];
    let output = run(&[&history[..], &["--output", "json", "--server", grpc]].concat()).await;
    let history = line(&stdout(&output));
    let events = history["events"].as_array().expect("events").iter();
    events
        .map(|event| {
            (
                event["offset"].as_u64().expect("a number"),
                event["data"].clone(),
            )
        })
        .collect()
}

async fn data(grpc: &str, channel: &str) -> Vec<Value> {
    let stored = stored(grpc, channel).await.into_iter();
    stored.map(|(_, data)| data).collect()
}

#[tokio::test]
async fn every_line_is_an_event_in_order() {
    let node = Node::replica(&[]).await;
    let grpc = node.at.grpc.to_string();
    let server = ["--server", &grpc];
    let lines: String = (1..=900).map(|number| format!("{number}\n")).collect();
    let output = piped(
        lines.as_bytes(),
        &[&["/many", "--lines"][..], &server].concat(),
    )
    .await;
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    let printed: String = (1..=900)
        .map(|offset| format!("/many {offset}\n"))
        .collect();
    assert_eq!(stdout(&output), printed);
    let expected: Vec<_> = (1..=900).map(|number| (number, json!(number))).collect();
    assert_eq!(stored(&grpc, "/many").await, expected);

    // As Windows saves it, with an empty line, and a last one without an end.
    let saved = "\u{feff}one\r\n\r\n two \r\nthree".as_bytes();
    let text = ["/text", "--lines", "--text"];
    let output = piped(saved, &[&text[..], &server].concat()).await;
    assert_eq!(stdout(&output), "/text 1\n/text 2\n/text 3\n");
    assert!(
        stderr(&output).contains("1 empty line left out"),
        "{}",
        stderr(&output)
    );
    let texts = [(1, json!("one")), (2, json!(" two ")), (3, json!("three"))];
    assert_eq!(stored(&grpc, "/text").await, texts);
    let output = piped(saved, &[&text[..], &server, &["--output=json"]].concat()).await;
    assert_eq!(
        (stdout(&output).lines().count(), stderr(&output).as_str()),
        (3, "")
    );
}

#[tokio::test]
async fn a_history_has_all_that_was_asked_for_or_says_where_to_go_on() {
    // An answer of this node has fewer than are asked for here.
    let node = Node::replica(&["--limits-answer-events-max", "100"]).await;
    let grpc = node.at.grpc.to_string();
    let lines: String = (1..=300).map(|number| format!("{number}\n")).collect();
    let publish = ["/past", "--lines", "--server", &grpc];
    assert_eq!(
        piped(lines.as_bytes(), &publish).await.status.code(),
        Some(0)
    );
    let history = async |more: &[&str]| {
        let output = run(&[&["history", "/past", "--server", &grpc], more].concat()).await;
        let said = stderr(&output);
        assert_eq!(output.status.code(), Some(0), "{said}");
        let more = said.split_once("go on with --since ");
        let cursor = more.map(|(_, cursor)| cursor.trim().to_owned());
        (stdout(&output), cursor)
    };
    let printed = |offsets: std::ops::RangeInclusive<u64>| -> String {
        let lines = offsets.map(|offset| format!("/past {offset} {offset}\n"));
        lines.collect()
    };
    let newest = ["--since", "last:200"];
    assert_eq!(history(&newest).await, (printed(101..=300), None));
    let (whole, _) = history(&[&newest[..], &["--output", "json"]].concat()).await;
    let events = line(&whole)["events"].as_array().map(Vec::len);
    assert_eq!(events, Some(200));

    let (oldest, cursor) = history(&[]).await;
    assert_eq!(oldest, printed(1..=100));
    let cursor = cursor.expect("where to go on");
    let rest = ["--limit", "1000", "--since", &cursor];
    assert_eq!(history(&rest).await, (printed(101..=300), None));
}

/// Whatever is typed behind the channel is data, and may be meant as that.
#[tokio::test]
async fn a_mistyped_flag_and_another_encoding_are_named() {
    use std::{ffi::OsStr, os::unix::ffi::OsStrExt as _};

    let node = Node::replica(&[]).await;
    let grpc = node.at.grpc.to_string();
    let server = ["--server", &grpc];
    let output = piped(
        b"one\n",
        &[&server[..], &["/a", "--text", "--line"]].concat(),
    )
    .await;
    assert_eq!(output.status.code(), Some(0));
    assert!(stderr(&output).contains("`--line` is no flag"));
    assert_eq!(stored(&grpc, "/a").await, [(1, json!("--line"))]);

    for kind in [&["--text"][..], &["--content-type", "text/csv"]] {
        let output = piped(b"caf\xe9", &[&["/a"], kind, &server].concat()).await;
        assert_eq!(output.status.code(), Some(1));
        assert!(stderr(&output).contains("iconv"), "{}", stderr(&output));
    }
    let mut command = halley(&["publish", "/a", "--text"]);
    command.arg(OsStr::from_bytes(b"caf\xe9"));
    let output = command.output().expect("ends");
    assert_eq!(output.status.code(), Some(2));
    assert!(stderr(&output).contains("UTF-8"), "{}", stderr(&output));
}

#[tokio::test]
async fn a_refused_line_is_named_and_no_line_is_lost_in_silence() {
    let node = Node::replica(&[]).await;
    let grpc = node.at.grpc.to_string();
    let arguments = ["/strict", "--lines", "--server", &grpc];
    let mut lines: Vec<String> = (1..=2000).map(|number| number.to_string()).collect();
    lines[2] = "no json".to_owned();
    let output = piped(lines.join("\n").as_bytes(), &arguments).await;
    let text = stderr(&output);
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert!(
        text.contains("line 3: ") && text.contains("--text"),
        "{text}"
    );
    // All that the command says is stored is, and nothing else.
    let (_, last) = text
        .split_once("nothing after line ")
        .expect("where it stopped");
    let last: u64 = last
        .split(' ')
        .next()
        .and_then(|word| word.parse().ok())
        .expect("a line");
    assert!((3..2000).contains(&last), "{text}");
    let expected: Vec<_> = (1..=last)
        .filter(|number| *number != 3)
        .map(|number| json!(number))
        .collect();
    assert_eq!(data(&grpc, "/strict").await, expected);
    assert_eq!(stdout(&output).lines().count(), expected.len());
    if last > 3 {
        assert!(text.contains("already published: 4"), "{text}");
    }

    // Whoever goes on as they are told has every line once.
    let (_, next) = text.split_once("go on with line ").expect("where to go on");
    let next: usize = next
        .split(' ')
        .next()
        .and_then(|word| word.parse().ok())
        .expect("a line");
    let output = piped(lines[next - 1..].join("\n").as_bytes(), &arguments).await;
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    let expected: Vec<_> = (1..=2000).filter(|number| *number != 3).collect();
    let kept = expected[expected.len() - 1000..].iter();
    let kept: Vec<_> = kept.map(|number| json!(number)).collect();
    assert_eq!(data(&grpc, "/strict").await, kept);

    let long = [&b"1\n"[..], &vec![b'1'; 300_000]].concat();
    let output = piped(&long, &arguments).await;
    assert_eq!(output.status.code(), Some(2));
    assert!(
        stderr(&output).contains("line 2 has more than 262144 bytes")
            && stderr(&output).contains("go on with line 3 "),
        "{}",
        stderr(&output)
    );
    let nobody = format!("127.0.0.1:{}", ports::free(1));
    let output = piped(b"1\n2\n", &["/a", "--lines", "--server", &nobody]).await;
    let text = stderr(&output);
    assert_eq!(output.status.code(), Some(3), "{text}");
    assert!(
        text.contains("line 1: ") && !text.contains("may have"),
        "{text}"
    );
}

/// What `halley history` prints of a channel for programs, without what a cluster gives its events.
async fn saved(grpc: &str, channel: &str) -> (String, Vec<Value>) {
    let history = ["history", channel, "--output", "json", "--server", grpc];
    let text = stdout(&run(&history).await);
    let mut events = line(&text)["events"].as_array().expect("events").clone();
    for event in &mut events {
        let event = event.as_object_mut().expect("an envelope");
        for own in ["offset", "cursor", "time"] {
            event.remove(own);
        }
    }
    (text, events)
}

#[tokio::test]
async fn saved_events_are_published_as_they_were() {
    let node = Node::replica(&[]).await;
    let grpc = node.at.grpc.to_string();
    let binary = ["/all/b", "--content-type", "image/png", "--type", "picture"];
    for (data, arguments) in [
        (
            &b"{\"price\": 1.50}"[..],
            &["/all/a", "--type", "quote"][..],
        ),
        (b"{}\n \xc3\xa4", &["/all/a", "--text", "--id", "7"]),
        (b"\x00\xff\n", &binary),
        (b"\"{}\"", &["/all/b", "--header", "z=1", "--header", "a=2"]),
    ] {
        let output = piped(data, &[arguments, &["--server", &grpc]].concat()).await;
        assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    }
    let (text_a, a) = saved(&grpc, "/all/a").await;
    let (text_b, b) = saved(&grpc, "/all/b").await;
    let subscribe = ["subscribe", "/all/*", "--since=earliest", "--count=4"];
    let subscribe = [&subscribe[..], &["--output=json", "--server", &grpc]].concat();
    let printed = stdout(&run(&subscribe).await);
    assert_eq!((a.len(), b.len(), printed.lines().count()), (2, 2, 4));

    let gap = "{\"gap\":{\"pattern\":\"/all/*\",\"reason\":\"unknown\"},\"cursor\":\"1.0-1\"}\n";
    for text in [text_a + &text_b, gap.to_owned() + &printed] {
        let other = Node::replica(&[]).await;
        let grpc = other.at.grpc.to_string();
        let publish = ["--events", "--server", &grpc];
        // The second time it is known again.
        for _ in 0..2 {
            let output = piped(text.as_bytes(), &publish).await;
            assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
            assert_eq!(stdout(&output).lines().count(), 4);
            assert_eq!(saved(&grpc, "/all/a").await.1, a);
            assert_eq!(saved(&grpc, "/all/b").await.1, b);
        }
        let output = piped(text.as_bytes(), &[&["/one"], &publish[..]].concat()).await;
        assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
        assert_eq!(stored(&grpc, "/one").await.len(), 4);
    }
}

#[tokio::test]
async fn a_saved_event_that_is_refused_is_named_and_left_out() {
    let node = Node::replica(&[]).await;
    let grpc = node.at.grpc.to_string();
    let event = |offset: u64, kind: &str| {
        json!({
            "channel": "/a", "offset": offset, "cursor": "1.0-1", "time": 1, "type": kind, "data": offset
        })
        .to_string()
    };
    let text = [event(1, "t"), event(2, "open"), event(3, "t")].join("\n");
    let publish = ["--events", "--server", &grpc];
    let output = piped(text.as_bytes(), &publish).await;
    let said = stderr(&output);
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert!(said.contains("event 2 (/a 2): "), "{said}");
    let (_, skip) = said
        .split_once("go on with --skip ")
        .expect("where to go on");
    let skip = skip.split(' ').next().expect("a number");
    let rest = [&publish[..], &["--skip", skip]].concat();
    let output = piped(text.as_bytes(), &rest).await;
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    assert_eq!(data(&grpc, "/a").await, [json!(1), json!(3)]);

    let output = piped(b"{\"channel\":\"/a\"}", &publish).await;
    let said = stderr(&output);
    assert_eq!(output.status.code(), Some(2), "{said}");
    assert!(said.contains("event 1, in line 1"), "{said}");
    let broken = [&event(4, "t"), "{\"channel\":", &event(6, "t")].join("\n");
    let output = piped(broken.as_bytes(), &publish).await;
    let said = stderr(&output);
    assert_eq!(output.status.code(), Some(2), "{said}");
    assert!(
        said.contains("begins in line 2 ") && said.contains("`tail -n +3`"),
        "{said}"
    );
    for wrong in [
        &["/a", "1", "--events"][..],
        &["/a", "--skip=1"],
        &["/a", "--lines", "--skip=1"],
        &["/a", "1", "--skip=1"],
        &["--events=off"],
    ] {
        assert_eq!(piped(b"", wrong).await.status.code(), Some(2), "{wrong:?}");
    }
}

#[tokio::test]
async fn lines_wait_for_a_node_that_starts_again() {
    let mut node = Node::replica(&[]).await;
    let grpc = node.at.grpc.to_string();
    let mut command = halley(&[
        "publish",
        "/log",
        "--lines",
        "--wait=100",
        "--server",
        &grpc,
    ]);
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let (mut process, mut stdin) = Process::start_piped(command);
    stdin.write_all(b"1\n").expect("is read");
    until("the first line", async || {
        (stored(&grpc, "/log").await.len() == 1).then_some(())
    })
    .await;
    node.process.kill();
    stdin.write_all(b"2\n3").expect("is read");
    until("what it waits for", async || {
        process.said().contains("line 2: ").then_some(())
    })
    .await;
    node.start_again();
    drop(stdin);
    assert_eq!(process.end().await.code(), Some(0), "{}", process.said());
    let expected = [(1, json!(1)), (2, json!(2)), (3, json!(3))];
    assert_eq!(stored(&grpc, "/log").await, expected);
}

#[tokio::test]
async fn a_subscriber_is_told_which_node_it_follows() {
    let replica = Node::replica(&[]).await;
    let mut edge = Node::edge(&replica, &[]).await;
    let (first, second) = (edge.at.grpc.to_string(), replica.at.grpc.to_string());
    let server = format!("{first},{second}");
    let subscribe = ["subscribe", "/told", "--count", "2", "--server", &server];
    let start = |more: &[&str]| {
        let printed = Scratch::new();
        let mut command = halley(&[&subscribe[..], more].concat());
        command.stdout(File::create(printed.path()).expect("creates"));
        (Process::start(command), printed)
    };
    let (mut people, for_people) = start(&[]);
    let says = async |process: &Process, what: &str| {
        until(what, async || process.said().contains(what).then_some(())).await;
    };
    says(&people, &format!("connected to {first}")).await;
    let publish = ["publish", "/told", "1", "--server", &second];
    run(&publish).await;
    until("the event", async || {
        let printed = std::fs::read_to_string(for_people.path()).ok()?;
        (!printed.is_empty()).then_some(())
    })
    .await;
    edge.process.kill();
    says(&people, &format!("lost {first}")).await;
    says(&people, &format!("connected to {second}")).await;
    let (mut program, for_programs) = start(&["--output=json", "--since=earliest"]);
    run(&publish).await;
    assert_eq!(people.end().await.code(), Some(0));
    assert_eq!(program.end().await.code(), Some(0));
    assert_eq!(program.said(), "");
    for printed in [for_people, for_programs] {
        let text = std::fs::read_to_string(printed.path()).expect("reads");
        assert_eq!(text.lines().count(), 2, "{text}");
        std::fs::remove_file(printed.path()).expect("cleans up");
    }
}

#[tokio::test]
async fn a_subscriber_says_why_it_does_not_come_back() {
    let mut node = Node::replica(&[]).await;
    let grpc = node.at.grpc.to_string();
    let people = Process::start(halley(&["subscribe", "/a", "--server", &grpc]));
    let says = async |what: String| {
        until(&what, async || people.said().contains(&what).then_some(())).await;
    };
    says(format!("connected to {grpc}")).await;
    node.process.kill();
    says(format!("still trying; {grpc}: ")).await;
}

#[tokio::test]
async fn only_the_last_gap_of_a_new_cluster_has_a_cursor_of_it() {
    let mut node = Node::replica(&[]).await;
    let grpc = node.at.grpc.to_string();
    let printed = Scratch::new();
    let read = || std::fs::read_to_string(printed.path()).expect("reads");
    let mut command = halley(&["subscribe", "/a", "/b", "--server", &grpc]);
    command.args(["--since=earliest", "--count=2", "--output=json"]);
    command.stdout(File::create(printed.path()).expect("creates"));
    let mut program = Process::start(command);
    run(&["publish", "/a", "1", "--server", &grpc]).await;
    until("the first event", async || {
        read().contains('\n').then_some(())
    })
    .await;
    node.process.kill();
    node.data.wipe();
    node.start_again();
    node.ready().await;
    run(&["publish", "/a", "2", "--server", &grpc]).await;
    assert_eq!(program.end().await.code(), Some(0), "{}", program.said());
    let cluster = |line: &str| {
        let line: Value = serde_json::from_str(line).expect("JSON");
        Some(line["cursor"].as_str()?.split_once('.')?.0.to_owned())
    };
    let clusters: Vec<_> = read().lines().filter_map(cluster).collect();
    let is_new: Vec<_> = clusters.iter().map(|one| *one != clusters[0]).collect();
    assert_eq!(is_new, [false, false, true, true], "{}", read());
    std::fs::remove_file(printed.path()).expect("cleans up");
}

#[tokio::test]
async fn a_subscriber_goes_on_with_a_cluster_that_begins_anew() {
    let mut node = Node::replica(&[]).await;
    let grpc = node.at.grpc.to_string();
    let printed = Scratch::new();
    let subscribe = ["subscribe", "/anew", "/some/*", "--server", &grpc];
    let mut command = halley(&[&subscribe[..], &["--count=1"]].concat());
    command.stdout(File::create(printed.path()).expect("creates"));
    let mut people = Process::start(command);
    until("a connection", async || {
        people.said().contains("connected to").then_some(())
    })
    .await;
    node.process.kill();
    node.data.wipe();
    node.start_again();
    node.ready().await;
    let published = run(&["publish", "/anew", "1", "--server", &grpc]).await;
    assert_eq!(published.status.code(), Some(0), "{}", stderr(&published));
    assert_eq!(people.end().await.code(), Some(0), "{}", people.said());
    let text = std::fs::read_to_string(printed.path()).expect("reads");
    let expected = "/anew gap: events are gone (foreign_cursor)\n\
                    /some/* gap: events are gone (foreign_cursor)\n\
                    /anew 1 1\n";
    assert_eq!(text, expected);
    std::fs::remove_file(printed.path()).expect("cleans up");

    // Whoever types such a cursor is told.
    let output = run(&[&subscribe[..], &["--since=1.0-1"]].concat()).await;
    assert_eq!(output.status.code(), Some(1));
    assert!(
        stderr(&output).contains("cursor_foreign"),
        "{}",
        stderr(&output)
    );
}

/// Whether whoever writes there has to wait.
fn is_full(pipe: &PipeWriter) -> bool {
    let mut room = [PollFd::new(pipe, PollFlags::OUT)];
    poll(&mut room, Some(&Timespec::default())).expect("a pipe") == 0
}

#[tokio::test]
async fn a_reader_that_stalls_does_not_keep_a_command_from_its_end() {
    let node = Node::replica(&[]).await;
    let grpc = node.at.grpc.to_string();
    let lines = format!("{}\n", "x".repeat(8_000)).repeat(200);
    let publish = ["/long", "--lines", "--text", "--server", &grpc];
    let published = piped(lines.as_bytes(), &publish).await;
    assert_eq!(published.status.code(), Some(0), "{}", stderr(&published));
    let input = Scratch::new();
    std::fs::write(input.path(), "1\n".repeat(5_000)).expect("writes");

    let subscribe = ["subscribe", "/long", "--since=earliest", "--server", &grpc];
    let publish = ["publish", "/short", "--lines", "--output=json"];
    let publish = [&publish[..], &["--server", &grpc]].concat();
    for (arguments, code) in [(&subscribe[..], 0), (&publish[..], 130)] {
        let (_stalls, writer) = pipe().expect("a pipe");
        let mut command = halley(arguments);
        command.stdin(File::open(input.path()).expect("is there"));
        command.stdout(writer.try_clone().expect("a descriptor"));
        let mut process = Process::start(command);
        until("a full pipe", async || is_full(&writer).then_some(())).await;
        process.signal(Signal::TERM);
        let ended = process.end().await;
        assert_eq!(ended.code(), Some(code), "{}", process.said());
    }
    std::fs::remove_file(input.path()).expect("cleans up");
}

#[tokio::test]
async fn a_subscriber_ends_with_whoever_reads_it_though_nothing_comes() {
    let node = Node::replica(&[]).await;
    let grpc = node.at.grpc.to_string();
    let published = piped(b"1", &["/quiet", "--server", &grpc]).await;
    assert_eq!(published.status.code(), Some(0), "{}", stderr(&published));
    let (reader, writer) = pipe().expect("a pipe");
    let mut command = halley(&["subscribe", "/quiet", "--since=earliest", "--server", &grpc]);
    command.stdout(writer);
    let mut process = Process::start(command);
    let first = tokio::task::spawn_blocking(move || {
        let mut first = String::new();
        BufReader::new(reader).read_line(&mut first)
    });
    let first = support::within("the first event", first).await;
    assert!(first.expect("no panic").expect("text") > 0);
    let ended = process.end().await;
    assert_eq!(ended.code(), Some(0), "{}", process.said());
}

#[tokio::test]
async fn one_channel_is_shown_and_deleted() {
    let node = Node::replica(&[]).await;
    let grpc = node.at.grpc.to_string();
    let ask = async |arguments: &[&str]| {
        let output = run(&[arguments, &["--output", "json", "--server", &grpc]].concat()).await;
        (output.status.code(), stdout(&output), stderr(&output))
    };
    for channel in ["/a/b", "/a/c"] {
        assert_eq!(ask(&["publish", channel, "1"]).await.0, Some(0));
    }
    let (code, shown, _) = ask(&["channels", "/a/b"]).await;
    assert_eq!((code, shown.lines().count()), (Some(0), 1));
    assert_eq!(line(&shown)["channel"], "/a/b");
    assert_eq!(ask(&["channels"]).await.1.lines().count(), 2);
    assert_eq!(ask(&["channels", "/a/*"]).await.1.lines().count(), 2);

    let delete = ["channels", "delete", "/a/b"];
    assert_eq!(line(&ask(&delete).await.1)["existed"], true);
    let (_, history, _) = ask(&["history", "/a/b"]).await;
    assert_eq!(line(&history)["events"], json!([]));
    let (_, again, _) = ask(&["publish", "/a/b", "1"]).await;
    assert_eq!(line(&again)["offset"], 2, "offsets go on");
    assert_eq!(
        line(&ask(&["channels", "delete", "/none"]).await.1)["existed"],
        false
    );
    let (code, _, error) = ask(&["channels", "/none"]).await;
    assert_eq!(
        (code, &line(&error)["error"]["code"]),
        (Some(1), &json!("not_found"))
    );
    // By the environment, as by the flag.
    let mut command = halley(&delete);
    let output = command
        .env("HALLEY_SERVER", &grpc)
        .output()
        .expect("starts");
    assert_eq!(
        stdout(&output),
        "the events of /a/b are deleted\n",
        "{}",
        stderr(&output)
    );
}
