//! Other programs use the HTTP API: the examples of the client packages, generated
//! clients, Alertmanager, and nginx and `curl` as the documents show them. Others use SQS.

mod alertmanager;
mod documents;
mod examples;
mod generated;
mod guides;
mod nginx;
mod other_languages;
pub mod packages;
mod site;
mod sqs;
pub mod tools;
mod tutorial;
