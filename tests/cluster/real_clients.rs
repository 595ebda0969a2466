//! Other programs use the HTTP API: the client packages and their examples, generated
//! clients, Alertmanager, and nginx and `curl` as the documents show them. Others use SQS.

mod alertmanager;
mod documents;
mod examples;
mod generated;
mod guides;
mod nginx;
mod other_languages;
mod packages;
mod sdk;
mod site;
mod sqs;
pub mod tools;
mod tutorial;
