//! Arguments of `filter`.

use clap::{ArgGroup, Args, Subcommand};

use crate::support::values::start;
use crate::types::{Name, Side, Start};
use crate::wire::admin::Target;

/// A filter selects events by their content. It is an expression in CloudEvents SQL.
#[derive(Debug, Subcommand)]
pub enum Filter {
    /// Set or replace the filter of a proxy or admin
    #[command(after_help = "Examples:
  aqueduct filter set orders \"region IN ('eu', 'uk') AND data.total > 99.5\" --proxy billing
  aqueduct filter set orders \"type LIKE 'shop.%'\" --admin fast
  aqueduct filter set orders 'EXISTS customer' --supplier-admin shops

A proxy's new filter applies to all of its unsettled events: those that do not pass are settled \
as filtered. A supplier admin refuses the events that do not pass.")]
    Set {
        #[command(flatten)]
        target: FilterTarget,
        /// The expression, in quotes.
        #[arg(value_name = "EXPR", allow_hyphen_values = true)]
        expression: String,
        /// Go on even if events would be lost. Without a terminal, such a change needs it.
        #[arg(long, short)]
        yes: bool,
        /// Show what would be lost, and change nothing.
        #[arg(long)]
        dry_run: bool,
    },
    /// Remove the filter of a proxy or admin
    #[command(after_help = "Example:
  aqueduct filter clear orders --proxy billing

Events that were filtered stay settled; `aqueduct proxy seek` brings back those that are retained.")]
    Clear {
        #[command(flatten)]
        target: FilterTarget,
    },
    /// List the filters of a channel, with their evaluation errors
    #[command(visible_alias = "list")]
    Ls {
        /// Name of the channel.
        channel: Name,
    },
    /// Try an expression on CloudEvents from stdin, or on a channel's retained events
    #[command(after_help = "Examples:
  aqueduct filter test \"region = 'eu'\" < events.jsonl
  aqueduct filter test 'data.total > 99.5' --channel orders --from -1h

Without --channel no cluster is needed. The exit code is 0 whether or not events pass, and 64 if \
the expression does not parse.")]
    Test(FilterTest),
}

/// The proxy or admin whose filter is changed.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("owner").args(["proxy", "admin", "supplier_admin"]))]
pub struct FilterTarget {
    /// Name of the channel.
    pub channel: Name,
    /// Apply to this proxy.
    #[arg(long, value_name = "NAME")]
    pub proxy: Option<Name>,
    /// Apply to this consumer admin, and so to all of its proxies.
    #[arg(long, value_name = "NAME")]
    pub admin: Option<Name>,
    /// Treat --admin as a supplier admin.
    #[arg(long, conflicts_with = "proxy")]
    pub supplier: bool,
    /// Apply to this supplier admin, and so to all of its lanes.
    #[arg(long, value_name = "NAME")]
    pub supplier_admin: Option<Name>,
}

impl FilterTarget {
    /// The target as the admin service names it; `None` if no flag selects one.
    pub fn target(&self) -> Option<Target> {
        let channel = self.channel.clone();
        if let Some(proxy) = self.proxy.clone() {
            return Some(Target::Proxy { channel, proxy });
        }
        let is_supplier = self.supplier || self.supplier_admin.is_some();
        let side = if is_supplier { Side::Supplier } else { Side::Consumer };
        let admin = self.admin.as_ref().or(self.supplier_admin.as_ref())?.clone();
        Some(Target::Admin { channel, side, admin })
    }
}

#[derive(Debug, Args)]
pub struct FilterTest {
    /// The expression, in quotes.
    #[arg(value_name = "EXPR", allow_hyphen_values = true)]
    pub expression: String,
    /// Evaluate this channel's retained events instead of stdin. Nothing is consumed.
    #[arg(long, value_name = "CHANNEL")]
    pub channel: Option<Name>,
    /// First event of the channel: a sequence, last:N, or a time such as -10m or 2027-01-31T12:00:00Z
    /// [default: the oldest].
    #[arg(long, value_name = "POSITION", requires = "channel", allow_hyphen_values = true, value_parser = start)]
    pub from: Option<Start>,
    /// Stop after N events [default: no limit].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub max: Option<u64>,
}
