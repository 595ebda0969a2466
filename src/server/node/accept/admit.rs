//! The checks of a hello that need no replicated state.

use super::ListenerConfig;
use crate::core::oidc::is_jwt;
use crate::node::credentials::Current;
use crate::node::token::Secret;
use crate::operations::admin::{JOINING_NODE, LISTED_NODE};
use crate::types::unstable::bare_token;
use crate::types::{ClusterId, Code, Rejection, TokenDigest, advice, limits};
use crate::wire::{Hello, Service};

/// The token that a listener asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Requires {
    ClusterToken,
    /// Or the token of a user or member cluster, or a JWT.
    ClientToken,
    /// For the node's own clients: a hello without a token is root's.
    Nothing,
}

/// Checks a hello's service, token and cluster id.
pub fn admit(
    mut hello: Hello,
    config: &ListenerConfig,
    cluster: Option<ClusterId>,
) -> Result<Hello, Rejection> {
    if !config.services.contains(&hello.service) {
        let message = match hello.service {
            Service::Data => {
                format!("this is a node's {} port, not the one for clients", config.name)
            }
            _ => format!("the {} port does not serve {:?}", config.name, hello.service),
        };
        return Err(Rejection::new(Code::NotAllowed, message).hint(concat!(
            "clients use port 7400 unless told otherwise; ",
            advice!(cluster),
            " has all addresses"
        )));
    }
    check_token(&mut hello, config)?;
    if config.requires == Requires::ClusterToken && cluster.is_some() {
        config.ports.credentials.hear_peer(&hello.token);
    }
    config.ports.foreign_calls.note(&hello, cluster);
    match (hello.cluster, cluster) {
        (Some(wanted), Some(ours)) if wanted != ours => {
            let message = format!("this node belongs to cluster {ours}, not to {wanted}");
            Err(Rejection::new(Code::WrongCluster, message).hint("check the address"))
        }
        _ => Ok(hello),
    }
}

/// The peer port gives all events and rights, so a node that asks its clients for a token must ask its
/// peers for a token or a certificate. `adapter` is how the caller is connected.
pub fn check_peer(config: &ListenerConfig, adapter: &str) -> Result<(), Rejection> {
    if config.requires != Requires::ClusterToken || adapter == "tls" {
        return Ok(());
    }
    let current = config.ports.credentials.current().peek();
    if current.client_token.is_required() && !current.cluster_token.is_required() {
        let message = "this node has a client token and no cluster token, so it admits no node \
                       without a certificate";
        return Err(Rejection::new(Code::Unauthorized, message)
            .hint("give all nodes the same cluster_token_file"));
    }
    Ok(())
}

/// Completes when the node's own token that `hello` was admitted with has been replaced. Those of users
/// and member clusters are reviewed with the replicated state.
pub fn token_replaced(hello: &Hello, config: &ListenerConfig) -> impl Future<Output = ()> + use<> {
    let credentials = &config.ports.credentials;
    let of: Option<fn(&Current) -> &Secret> = match config.requires {
        Requires::ClusterToken => Some(|current| &current.cluster_token),
        Requires::ClientToken if hello.member.is_none() => Some(|current| &current.client_token),
        Requires::ClientToken | Requires::Nothing => None,
    };
    let refused = of.map(|of| credentials.token_refused(of, &hello.token));
    async move {
        match refused {
            Some(refused) => refused.await,
            None => std::future::pending().await,
        }
    }
}

/// A JWT, or the token of a user or member cluster, is only recognized here, by its form. Its digest is put
/// into the hello, so that the client is never taken for root. The router verifies it.
fn check_token(hello: &mut Hello, config: &ListenerConfig) -> Result<(), Rejection> {
    let current = config.ports.credentials.current().peek();
    let (token, hint) = match config.requires {
        Requires::ClusterToken => {
            (current.cluster_token, "present the text of this node's cluster_token_file")
        }
        Requires::ClientToken => (
            current.client_token,
            "present a user's token, or the text of this node's client_token_file; commands take it with --token-file",
        ),
        Requires::Nothing => (Secret::default(), ""),
    };
    let is_for_clients = config.requires != Requires::ClusterToken;
    if is_for_clients && !token.matches(&hello.token) {
        hello.token = bare_token(&hello.token).into();
    }
    let jwt = (is_for_clients && is_jwt(&hello.token)).then(|| TokenDigest::of_jwt(&hello.token));
    if jwt.is_none() && hello.token.len() > limits::TOKEN_BYTES_MAX {
        let (bytes, max) = (hello.token.len(), limits::TOKEN_BYTES_MAX);
        let message = format!(
            "the token has {bytes} bytes, and only a client's JWT may have more than {max}"
        );
        let of_jwt = "give only the token, with no other text around it";
        let hint = if is_for_clients { of_jwt } else { hint };
        return Err(Rejection::new(Code::Unauthorized, message).hint(hint));
    }
    if is_for_clients {
        let digest = jwt.or_else(|| TokenDigest::of_any(&hello.token));
        hello.member = digest.filter(|_| !token.matches(&hello.token));
        if hello.member.is_some() {
            return Ok(());
        }
    }
    // Members may have a token before this node has it, but such a new node would refuse its leader's calls.
    if config.requires == Requires::ClusterToken
        && !token.is_required()
        && !hello.token.is_empty()
        && [JOINING_NODE, LISTED_NODE].contains(&hello.name.as_str())
    {
        let message = "a node without a cluster token admits no new node that has one";
        return Err(Rejection::new(Code::Unauthorized, message)
            .hint("check the address, or give all nodes the same cluster_token_file"));
    }
    if token.admits(&hello.token) {
        return Ok(());
    }
    let what = if hello.token.is_empty() { "no token" } else { "a wrong token" };
    let message = format!("{what} was presented at the {} port", config.name);
    Err(Rejection::new(Code::Unauthorized, message).hint(hint))
}
