use std::sync::Arc;

use parking_lot::Mutex;

use super::*;
use crate::transport::{Listener, MemNet, split};
use crate::types::{ClusterId, NodeId, limits};
use crate::wire::Greeting;

/// Servers that behave as their letters say: `L` leads, `f` follows, `n` knows no leader, `u` does not
/// know the token, `o` is out of service, `h` hangs, `d` is dead. Also returns the hellos they got.
async fn servers(letters: &str) -> (Upstream<MemNet>, Arc<Mutex<Vec<Hello>>>) {
    let (net, hellos) = (MemNet::new("agent"), Arc::new(Mutex::new(Vec::new())));
    let addrs: Vec<String> = (0..letters.len()).map(|at| format!("node{at}:1")).collect();
    for (at, letter) in letters.chars().enumerate().filter(|(_, letter)| *letter != 'd') {
        let mut listener = net.host(format!("node{at}")).listen(&addrs[at]).await.unwrap();
        let hellos = hellos.clone();
        tokio::spawn(async move {
            let mut open = Vec::new();
            while let Ok((stream, _)) = listener.accept().await {
                let (mut reader, mut writer) = split(stream, limits::HANDSHAKE_BYTES_MAX);
                let Ok(Some(frame)) = reader.read().await else { continue };
                let hello = Hello::decode(frame.kind, frame.body).unwrap();
                hellos.lock().push(hello.clone());
                if let Some(greeting) = greeting(letter, at, &hello) {
                    let _ = writer.write([greeting.encode().into()]).await;
                }
                open.push((reader, writer));
            }
        });
    }
    (Upstream::new(net, addrs), hellos)
}

fn greeting(letter: char, at: usize, hello: &Hello) -> Option<Greeting> {
    let refused = |code| Some(Greeting::Refused(Rejection::new(code, "refused")));
    match letter {
        'h' => None,
        'u' => refused(Code::Unauthorized),
        'n' => refused(Code::NoLeader),
        'f' if hello.leader_only => refused(Code::NoLeader),
        _ => Some(Greeting::Welcome(Welcome {
            version: hello.version(),
            cluster: ClusterId(1),
            node: NodeId(at as u64),
            incarnation: 1,
            leader: letter == 'L',
            event_bytes_max: u32::from(letter != 'o'),
            lane_in_flight_max: 1,
            newest: hello.version(),
        })),
    }
}

#[tokio::test]
async fn a_client_gets_the_best_node_or_the_reason() {
    use Code::{NoLeader, Unauthorized};
    use Service::{Admin, Data};
    let cases = [
        (Data, "ffL", Ok(2)),
        (Data, "hdL", Ok(2)),
        (Data, "f", Ok(0)),
        (Data, "hfd", Ok(1)),
        (Data, "ufL", Ok(2)),
        (Data, "uuh", Err(Unauthorized)),
        (Data, "udd", Err(Unauthorized)),
        (Data, "und", Err(NoLeader)),
        (Data, "uhh", Err(NoLeader)),
        (Data, "ddd", Err(NoLeader)),
        (Data, "hhh", Err(NoLeader)),
        (Admin, "ofL", Ok(1)),
        (Admin, "o", Ok(0)),
    ];
    let runs = cases.map(|(service, letters, wanted)| async move {
        let connected = servers(letters).await.0.connect(&Hello::new(service, "c")).await;
        let found = connected.map(|(welcome, _)| welcome.node.0).map_err(|refusal| refusal.code);
        assert_eq!(found, wanted, "{service:?} {letters}");
    });
    futures::future::join_all(runs).await;
}

#[tokio::test]
async fn the_hello_passes_unchanged_and_the_leader_is_remembered() {
    let (upstream, hellos) = servers("ffL").await;
    let mut hello = Hello::new(Service::Data, "shop");
    (hello.token, hello.cluster, hello.version_max) = ("s3cret".into(), Some(ClusterId(1)), 99);
    for attempts in [3, 1] {
        assert!(upstream.connect(&hello).await.is_ok());
        let wanted = Hello { leader_only: true, ..hello.clone() };
        assert_eq!(std::mem::take(&mut *hellos.lock()), vec![wanted; attempts]);
    }
}

#[tokio::test]
async fn admin_connections_take_turns() {
    let (upstream, _) = servers("fLf").await;
    for node in [0, 1, 2, 0] {
        let connected = upstream.connect(&Hello::new(Service::Admin, "c")).await;
        assert_eq!(connected.map(|(welcome, _)| welcome.node).ok(), Some(NodeId(node)));
    }
}

#[tokio::test]
async fn learned_members_take_clients_only_while_the_given_server_fails() {
    for (letters, wanted) in [("fL", 0), ("dfL", 2), ("hdL", 2), ("nhf", 2)] {
        let (Upstream { net, servers: all, .. }, hellos) = servers(letters).await;
        let upstream = Upstream::new(net, all[..1].to_vec());
        let _ = upstream.members().restore(ClusterId(1), &all[1..]);
        let connected = upstream.connect(&Hello::new(Service::Data, "c")).await;
        assert_eq!(connected.map(|(welcome, _)| welcome.node.0).ok(), Some(wanted), "{letters}");
        let cluster = hellos.lock().last().and_then(|hello| hello.cluster);
        assert_eq!(cluster, (wanted > 0).then_some(ClusterId(1)), "{letters}");
    }
}
