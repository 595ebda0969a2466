mod authz;
mod client;
mod filters;
mod protocol;
mod replicated;
mod serving;
mod sources;
mod supplier_limit;
