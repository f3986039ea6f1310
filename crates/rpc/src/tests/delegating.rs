//! For logs that differ from another one in a few methods.

/// Implements the named methods of `ShardLog` by those of a field. Methods with a default keep it.
macro_rules! delegate {
    ($field:tt: $($method:ident),+) => {
        $(delegate!(@$method $field);)+
    };
    (@cluster $field:tt) => {
        fn cluster(&self) -> Option<halley_log::Cluster> {
            self.$field.cluster()
        }
    };
    (@formed $field:tt) => {
        fn formed(&self) -> halley_env::BoxFuture<'_, halley_log::Cluster> {
            self.$field.formed()
        }
    };
    (@submit $field:tt) => {
        fn submit(
            &self,
            shard: halley_shard::ShardId,
            command: bytes::Bytes,
            deadline: std::time::Duration,
        ) -> halley_env::BoxFuture<'_, Result<halley_shard::Reply, halley_log::LogError>> {
            self.$field.submit(shard, command, deadline)
        }
    };
    (@follow $field:tt) => {
        fn follow(&self, shard: halley_shard::ShardId) -> Box<dyn halley_log::Following> {
            self.$field.follow(shard)
        }
    };
    (@read $field:tt) => {
        fn read(
            &self,
            shard: halley_shard::ShardId,
            query: halley_log::ReadQuery,
            at_least: halley_shard::Revision,
            deadline: std::time::Duration,
        ) -> halley_env::BoxFuture<'_, Result<halley_log::ReadAnswer, halley_log::LogError>> {
            self.$field.read(shard, query, at_least, deadline)
        }
    };
    (@barrier $field:tt) => {
        fn barrier(
            &self,
            shard: halley_shard::ShardId,
            deadline: std::time::Duration,
        ) -> halley_env::BoxFuture<'_, Result<halley_shard::Revision, halley_log::LogError>> {
            self.$field.barrier(shard, deadline)
        }
    };
}

pub(super) use delegate;
