//! Publishes about which a server of the operator's is asked.

use halley_auth::{Access, AuthConfig, HookConfig, Template, Templates};
use halley_shard::ChannelName;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;

#[tokio::test]
async fn publishes_of_a_stream_do_not_wait_for_the_right_to_a_later_one() {
    let server = listener().await;
    let anybody = Template::parse("/a").expect("a channel");
    let auth = AuthConfig {
        anonymous: Templates([Vec::new(), vec![anybody], Vec::new()]),
        hook: Some(HookConfig {
            url: format!("http://{}/may", server.local_addr().expect("bound")),
            headers: Vec::new(),
            secret: None,
        }),
        ..AuthConfig::default()
    };
    let config = GrpcConfig {
        access: Access::new(auth, Env::system()),
        ..GrpcConfig::default()
    };
    let node = Node::with(config, Settings::default()).await;
    let name = ChannelName::parse("/a").expect("a name");
    let shard = node.log.formed().await.shards.shard_of(name.hash64());
    let head = async || node.log.barrier(shard, PATIENCE).await.expect("a head");
    let before = head().await;
    let first = stream::first(stream::numbered("/a", 1));
    let requests = futures_util::stream::iter([first, stream::numbered("/b", 2)]);
    let mut client = node.client.clone();
    let opened = within("a stream", client.publish_stream(requests)).await;
    let mut answers = opened.expect("opened").into_inner();

    // It answers only once the first is stored: were that to wait for it, the node would give up on the second.
    let (mut asked, _) = within("a question", server.accept()).await.expect("one");
    let mut question = Vec::new();
    while !question.ends_with(b"\"headers\":{}}") {
        assert_ne!(asked.read_buf(&mut question).await.expect("it is open"), 0);
    }
    let stored = async {
        while head().await == before {
            tokio::task::yield_now().await;
        }
    };
    within("the first to be stored", stored).await;
    let allowed = b"HTTP/1.1 200 OK\r\ncontent-length: 26\r\n\r\n{\"allow\":true,\"seconds\":9}";
    asked.write_all(allowed).await.expect("it is open");
    for number in 1..=2 {
        let answer = within("an answer", answers.message()).await;
        let answer = answer.expect("the stream goes on").expect("an answer");
        let outcome = answer.outcome.and_then(|outcome| outcome.outcome);
        let is_stored = matches!(outcome, Some(v1::publish_outcome::Outcome::Result(_)));
        assert!(is_stored, "{number}: {outcome:?}");
    }
    drop(answers);
    node.stop().await;
}
