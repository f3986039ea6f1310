//! Clusters in which every replica leads, and whether all their shards work.

use std::time::Duration;

use halley_shard::ChannelName;

use super::Cluster;

impl Cluster {
    /// So many replicas, each of which leads one group.
    pub(crate) async fn spread(count: usize, seed: u64) -> Self {
        let mut cluster = Self::new(count, seed);
        cluster.shards = u16::try_from(count - 1).expect("few");
        cluster.start_all().await;
        cluster.served(0).await;
        cluster.all_lead().await;
        cluster
    }

    /// Waits until each replica leads a group.
    pub(crate) async fn all_lead(&self) {
        for _ in 0..60 {
            let leaders = self.leaders(0).await;
            let leads = |name: &String| leaders.iter().any(|(leader, _)| leader == name);
            if self.places.iter().all(|place| leads(&place.name)) {
                return;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        panic!("not spread: {:?}", self.leaders(0).await);
    }

    /// Who leads each group, and its term, as `node` has heard.
    pub(crate) async fn leaders(&self, node: usize) -> Vec<(String, u64)> {
        let admin = self.replica(node).admin();
        let status = admin.status(Duration::from_secs(5)).await;
        let groups = status.expect("it has a cluster").groups.into_iter();
        groups
            .map(|group| (group.leader.unwrap_or_default(), group.term))
            .collect()
    }

    pub(crate) fn channel_of_each_shard(&self) -> Vec<String> {
        let shards = u64::from(self.shards);
        let channel = |shard| {
            let hash = |name: &String| ChannelName::parse(name).expect("a name").hash64();
            let mut names = (0..1_000).map(|number| format!("/c{number}"));
            let channel = names.find(|name| hash(name) % shards == shard);
            channel.expect("each shard has one")
        };
        (0..shards).map(channel).collect()
    }

    /// Whether `node` takes a publish for each shard.
    pub(crate) async fn stores(&self, node: usize) -> bool {
        for channel in self.channel_of_each_shard() {
            if self.publish_to(node, &channel, 10).await.is_err() {
                return false;
            }
        }
        true
    }
}
