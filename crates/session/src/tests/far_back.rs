//! A replay from far back, beside subscriptions that begin now.

use std::{future::poll_fn, pin::pin};

use super::*;

#[tokio::test(start_paused = true)]
async fn a_replay_does_not_go_through_the_past_of_other_subscriptions() {
    for shards in [1, 3] {
        let nodes = nodes(shards);
        let mut expected = vec!["/prices/0=0".to_owned()];
        for number in 1..=12_000 {
            nodes
                .publish(&format!("/prices/{}", number % 20), number)
                .await;
            for (channel, from) in [("/inbox", 0), ("/later", 6_000)] {
                if number % 1_000 == 1 && number > from {
                    nodes.publish(channel, number).await;
                    expected.push(format!("{channel}={number}"));
                }
            }
        }
        let name = nodes.open(true).await;
        nodes.subscribe(0, &name, &["/prices/*"]).await;
        nodes.publish("/prices/0", 0).await;
        for channel in ["/inbox", "/later"] {
            let channel = ChannelName::parse(channel).expect("a name");
            let replayed = nodes.each[0].replay(&name, channel, Begins::Oldest).await;
            replayed.expect("a subscription");
        }
        settle().await;
        let (mut given, mut shown, mut polls) = (Vec::new(), 0, 0);
        for request in 1..=20 {
            let asked = Asked {
                budget: Budget { items: 2, ..ALL },
                ..asked(&name, request, shown, Duration::ZERO)
            };
            let mut connect = pin!(nodes.connect(0, asked));
            let mut own = 0;
            let counted = poll_fn(|cx| {
                own += 1;
                connect.as_mut().poll(cx)
            });
            let answered = counted.await.expect("an answer");
            polls = own.max(polls);
            shown = answered.number.expect("a number");
            given.extend(words(&answered));
        }
        for list in [&mut given, &mut expected] {
            list.sort_by_key(|word| word[..3].to_owned());
        }
        assert_eq!(given, expected, "{shards} shards");
        // A request lets others run after every 128 readings.
        assert!(polls < 20, "{polls} with {shards} shards");
    }
}
