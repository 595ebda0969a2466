//! Tuple variants of `cli::args` whose commands have got flags since.

use aqueduct::cli::args::{Admin, AdminName, Dead, Letters, Proxy, ProxyName};

const _: fn(AdminName) -> Admin = Admin::Rm;
const _: fn(ProxyName) -> Proxy = Proxy::Rm;
const _: fn(Letters) -> Dead = Dead::Drop;
