//! The machine against a naive model, its codecs against damage, and scripts against their traces.

mod allowance;
mod archives;
mod bridges;
mod cancelled_jobs;
mod capacity;
mod codec;
mod cron;
mod defaults;
mod duplicates;
mod early_start;
mod erasure_notes;
mod event_times;
mod facts;
pub mod filters;
mod first_proxy;
mod given_values;
mod hosts;
mod job_history;
mod keys;
mod labels_and_keys;
mod lanes;
mod lifetimes;
mod limits;
mod model;
mod moves;
mod outcomes;
pub mod pages;
mod properties;
mod protection;
mod quotas;
mod random;
mod random_filters;
mod random_jobs;
mod random_users;
mod random_webhooks;
mod redefine;
mod replays;
mod restored;
mod scattered;
mod scripts;
mod spent_jobs;
mod stack_traces;
mod stored;
mod stored_level_19;
pub mod subjects;
mod system;
mod time;
mod transactions;
mod users;
mod webhooks;

use bytes::{BufMut, Bytes, BytesMut};

use super::{Batch, Command};
use crate::types::{Event, Header, Tenure, Timestamp, Value};

/// A block of events of these sizes.
fn block(sizes: &[u32]) -> Bytes {
    let mut block = BytesMut::new();
    for size in sizes {
        block.put_u32_le(*size);
        block.put_bytes(b'e', *size as usize);
    }
    block.freeze()
}

/// A block of events, of which those of an odd size have one of eight types, and are a little larger.
fn typed_block(sizes: &[u32]) -> Bytes {
    let mut block = BytesMut::new();
    for size in sizes {
        let variable = match size % 5 {
            0 => vec![("key".to_string(), Value::Int((size / 5 % 3).into()))],
            _ => Vec::new(),
        };
        let header = Header { kind: format!("k{}", size / 2 % 8), variable, ..Header::default() };
        let event = Event { header, ..Event::of_body(vec![b'e'; *size as usize]) };
        match size % 2 {
            0 => block.put_slice(&self::block(&[*size])),
            _ => {
                let bytes = event.encode().unwrap();
                block.put_u32_le(bytes.len() as u32);
                block.put_slice(bytes.as_bytes());
            }
        }
    }
    block.freeze()
}

fn batch(tenure: Tenure, stamp: Timestamp, commands: Vec<Command>) -> Batch {
    Batch { tenure, stamp, commands }
}
