//! Arguments of `hosts`.

use clap::Subcommand;

use crate::types::Name;

#[derive(Debug, Subcommand)]
pub enum Hosts {
    /// List the nodes and the hosts with an agent, with their load and weight (the default)
    #[command(visible_alias = "list")]
    Ls {
        /// List only the hosts of this pool.
        #[arg(long)]
        pool: Option<Name>,
    },
    /// Give a host the weight 0, so that load balancers send it no new requests
    Drain {
        /// Name of the host.
        name: Name,
    },
    /// End the drain of a host
    Resume {
        /// Name of the host.
        name: Name,
    },
    /// Remove a host from the list, and end its drain; if its agent runs, it joins again
    Forget {
        /// Name of the host.
        name: Name,
    },
}
