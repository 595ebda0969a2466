mod client;
mod conversation;
mod guests;
mod replicated;
mod seats;
mod serving;
mod sources;
