//! Which nodes a bench loads: those that it is told, or else those that the cluster names; and how they are spoken with.
//!
//! Invariant: nobody is asked for a connection before it is clear that it may be loaded, and each node has answered before
//! anything is measured.

use std::{net::SocketAddr, time::Duration};

use halley_client::{Client, ClientConfig, ClientTls, ClusterStatus};
use halley_env::{Env, pem_lines};
use halley_load::{Access, Tls, knock};
use tokio::{
    net::TcpStream,
    task::JoinSet,
    time::{sleep, timeout},
};

use super::here;
use crate::{
    cli::{BenchLoad, Output, Secret},
    exit::Failure,
    verbs::{Nodes, PATIENCE},
};

/// How long a listener may take to accept a connection.
const CONNECT_WITHIN: Duration = Duration::from_secs(3);
/// How long the nodes of a new cluster may take to say where they listen, unless `--wait` is longer.
const ANNOUNCED_WITHIN: Duration = Duration::from_secs(5);
/// How often the cluster is asked meanwhile.
const ASK_EVERY: Duration = Duration::from_millis(100);
/// Channels that are deleted at the same time.
const DELETED_AT_ONCE: usize = 32;

/// The nodes of a bench.
#[derive(Clone, Debug)]
pub(super) struct Place {
    /// Their http listeners.
    pub(super) http: Vec<SocketAddr>,
    /// What those are shown.
    pub(super) access: Access,
    /// Speaks with their grpc listeners, whichever of them are there.
    pub(super) client: Client,
    grpc: Vec<String>,
    config: ClientConfig,
}

/// Names of `count` channels that no other bench has.
pub(super) fn channels(load: &BenchLoad, count: u32) -> Vec<String> {
    let run = Env::system().rng.next_u64() >> 32;
    let below = &load.below;
    let name = |number| format!("{below}/{run:08x}-{number}");
    (0..count).map(name).collect()
}

/// Finds them, and asks whether they may be loaded if they are not this machine.
///
/// # Errors
/// [`Failure`]
pub(super) async fn find(load: &BenchLoad, form: Output) -> Result<Place, Failure> {
    let nodes = Nodes::new(&load.server, PATIENCE, form)?;
    let named = named_by_the_cluster(&nodes, load).await?;
    let names = match load.http.is_empty() {
        true => &named.http,
        false => &load.http,
    };
    let config = nodes.config()?;
    let mut access = Access {
        token: nodes.token.clone().map(|Secret(token)| token),
        tls: security(names, config.tls.as_ref())?,
        hosts: Vec::new(),
    };
    let mut known = Vec::new();
    for name in names {
        let (_, name) = split(name);
        known.push((name, addresses(name).await?));
    }
    let all = known.iter().flat_map(|(_, addresses)| addresses);
    here::allow(all.copied(), load.yes, form)?;
    for (name, addresses) in known {
        let address = reachable(name, &addresses).await?;
        if access.hosts.iter().all(|(other, _)| *other != address) {
            access.hosts.push((address, name.to_owned()));
        }
    }
    for (address, name) in &access.hosts {
        ask(*address, name, &access).await?;
    }
    let client = client(&named.grpc, 0, &config, access.token.as_deref())?;
    Ok(Place {
        http: access.hosts.iter().map(|(address, _)| *address).collect(),
        access,
        client,
        grpc: named.grpc,
        config,
    })
}

impl Place {
    /// Another client, with a connection of its own; those with other numbers begin with other nodes.
    ///
    /// # Errors
    /// [`Failure::Usage`]
    pub(super) fn client(&self, number: usize) -> Result<Client, Failure> {
        client(
            &self.grpc,
            number,
            &self.config,
            self.access.token.as_deref(),
        )
    }

    /// Deletes the events of `channels`. Where that is not allowed, or the cluster does not answer, they go as others do, by retention.
    pub(super) async fn clear(&self, channels: Vec<String>) {
        let mut deleting = JoinSet::new();
        for channel in channels {
            if deleting.len() == DELETED_AT_ONCE
                && !matches!(deleting.join_next().await, Some(Ok(true)))
            {
                break;
            }
            let client = self.client.clone();
            deleting.spawn(async move {
                let deleted = timeout(PATIENCE, client.delete_channel(&channel)).await;
                matches!(deleted, Ok(Ok(_)))
            });
        }
        let _those_under_way = deleting.join_all().await;
    }
}

fn client(
    grpc: &[String],
    first: usize,
    config: &ClientConfig,
    token: Option<&str>,
) -> Result<Client, Failure> {
    let usage = |error| Failure::Usage(format!("--server: {error}"));
    let mut grpc = grpc.to_vec();
    let count = grpc.len().max(1);
    grpc.rotate_left(first % count);
    let client = Client::with_config(grpc, config.clone(), Env::system()).map_err(usage)?;
    match token {
        Some(token) => client.with_token(token).map_err(usage),
        None => Ok(client),
    }
}

/// Addresses of nodes.
struct Named {
    http: Vec<String>,
    grpc: Vec<String>,
}

/// The cluster's status once it has the addresses of all nodes that may be there, or once their time is over.
async fn announced(nodes: &Nodes<'_>, load: &BenchLoad) -> Result<ClusterStatus, Failure> {
    let clock = Env::system().clock;
    let ends = clock.monotonic() + ANNOUNCED_WITHIN.max(Duration::from_secs_f64(load.server.wait));
    loop {
        let status = nodes.ask(nodes.client.cluster_status()).await?;
        let mut there = status.members.iter().filter(|it| it.heard != Some(false));
        let is_whole = !status.members.is_empty() && there.all(|it| !it.peer.is_empty());
        if is_whole || clock.monotonic() >= ends {
            return Ok(status);
        }
        sleep(ASK_EVERY).await;
    }
}

/// What the cluster says of its nodes. Who names them may have no right to ask.
async fn named_by_the_cluster(nodes: &Nodes<'_>, load: &BenchLoad) -> Result<Named, Failure> {
    let server = &load.server.server;
    let mut named = Named {
        http: Vec::new(),
        grpc: server.clone(),
    };
    let status = match announced(nodes, load).await {
        Ok(status) => status,
        Err(Failure::Refused { .. }) if !load.http.is_empty() => return Ok(named),
        Err(failure @ Failure::Refused { .. }) => {
            return Err(failure.reworded(|detail| {
                format!("{detail}. --http HOST:PORT names the nodes without asking the cluster")
            }));
        }
        Err(failure) => return Err(failure),
    };
    for member in status.members {
        if member.heard == Some(false) {
            continue;
        }
        let grpc = seen_from_here(member.grpc, server);
        if !grpc.is_empty() && !named.grpc.contains(&grpc) {
            named.grpc.push(grpc);
        }
        if !member.http.is_empty() {
            named.http.push(seen_from_here(member.http, server));
        }
    }
    named.http.sort();
    if named.http.is_empty() && load.http.is_empty() {
        return Err(Failure::Usage(
            "the cluster does not say where its nodes listen for browsers; --http HOST:PORT does"
                .into(),
        ));
    }
    Ok(named)
}

/// A node that listens on all addresses says so, which is no address to connect to: it is where the server is.
fn seen_from_here(told: String, server: &[String]) -> String {
    let Ok(address) = told.parse::<SocketAddr>() else {
        return told;
    };
    let host = server.first().and_then(|server| server.rsplit_once(':'));
    match host {
        Some((host, _)) if address.ip().is_unspecified() => format!("{host}:{}", address.port()),
        _ => told,
    }
}

/// Whether an http listener is named with TLS, and its address.
fn split(name: &str) -> (Option<bool>, &str) {
    let name = name.trim().trim_end_matches('/');
    match name.split_once("://") {
        Some(("https", name)) => (Some(true), name),
        Some(("http", name)) => (Some(false), name),
        _ => (None, name),
    }
}

/// TLS to the http listeners `names`: as they say, or else where the grpc listeners have it.
fn security(names: &[String], grpc: Option<&ClientTls>) -> Result<Option<Tls>, Failure> {
    let said: Vec<bool> = (names.iter())
        .map(|name| split(name).0.unwrap_or(grpc.is_some()))
        .collect();
    if !said.contains(&true) {
        return Ok(None);
    }
    if said.contains(&false) {
        return Err(Failure::Usage(
            "--http: either all with https:// or none".into(),
        ));
    }
    let Some(tls) = grpc else {
        return Err(Failure::Usage(
            "--http https://…: --tls-authority FILE says whom to believe".into(),
        ));
    };
    let identity = tls.certificate.as_deref().zip(tls.key.as_deref());
    Ok(Some(Tls {
        authority: pem_lines(&tls.authority),
        identity: identity.map(|(certificate, key)| (pem_lines(certificate), pem_lines(key))),
        server_name: tls.server_name.clone(),
    }))
}

async fn addresses(name: &str) -> Result<Vec<SocketAddr>, Failure> {
    let addresses = tokio::net::lookup_host(name).await;
    let addresses = addresses.map(Iterator::collect::<Vec<_>>);
    addresses.map_err(|error| unreachable(name, &error.to_string()))
}

fn unreachable(name: &str, why: &str) -> Failure {
    Failure::Unreachable(format!(
        "{name} cannot be reached: {why}. --http names the http listeners of nodes"
    ))
}

/// The first of the addresses of `name` that takes a connection.
async fn reachable(name: &str, addresses: &[SocketAddr]) -> Result<SocketAddr, Failure> {
    let mut why = "the name has no address".to_owned();
    for address in addresses {
        match timeout(CONNECT_WITHIN, TcpStream::connect(address)).await {
            Ok(Ok(_)) => return Ok(*address),
            Ok(Err(error)) => why = error.to_string(),
            Err(_) => why = format!("no answer within {} s", CONNECT_WITHIN.as_secs()),
        }
    }
    Err(unreachable(name, &why))
}

/// Makes sure that it is an http listener, and has TLS if that is expected.
async fn ask(address: SocketAddr, name: &str, access: &Access) -> Result<(), Failure> {
    let advice = match access.tls {
        Some(_) => format!("If it has no TLS: --http http://{name}"),
        None => format!("If it has TLS: --http https://{name} and --tls-authority FILE"),
    };
    let access = access.clone();
    let asked = tokio::task::spawn_blocking(move || knock(address, &access)).await;
    let asked = asked.map_err(|error| Failure::Internal(error.to_string()))?;
    asked.map_err(|error| {
        Failure::Unreachable(format!(
            "{name} does not answer as the http listener of a node: {error}. {advice}"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_on_all_addresses_is_found_where_the_node_is() {
        let server = ["halley.example:9090".to_owned()];
        for (http, seen) in [
            ("0.0.0.0:8080", "halley.example:8080"),
            ("[::]:8080", "halley.example:8080"),
            ("10.0.0.7:8080", "10.0.0.7:8080"),
            ("n1.example:80", "n1.example:80"),
        ] {
            assert_eq!(seen_from_here(http.into(), &server), seen);
        }
    }

    #[test]
    fn http_listeners_have_tls_where_they_or_the_others_do() {
        let tls = ClientTls {
            server_name: Some("halley.example".into()),
            ..ClientTls::default()
        };
        let has = |names: &[&str], tls: Option<&ClientTls>| {
            let names: Vec<String> = names.iter().map(ToString::to_string).collect();
            security(&names, tls).map(|tls| tls.is_some()).ok()
        };
        assert_eq!(has(&["a:1"], None), Some(false));
        assert_eq!(has(&["a:1", "https://b:1"], Some(&tls)), Some(true));
        assert_eq!(has(&["http://a:1/"], Some(&tls)), Some(false));
        assert_eq!(has(&["http://a:1", "b:1"], Some(&tls)), None);
        assert_eq!(has(&["https://a:1"], None), None);
    }
}
