//! The readers of [`super`], and the operator who replays the dead letters.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use aqueduct::client::{Client, SubscribeOptions, Verdict};
use aqueduct::transport::Net;
use aqueduct::types::{Name, Seq, Start};
use aqueduct::unstable::env::Runtime;

use super::{AGAIN, CHANNEL, CallKind, Calls, KEPT_KEY, KeysAdmin, Reader};
use crate::workloads::actor::{Actor, LoadPhase};
use crate::workloads::attachment::Attachment;
use crate::workloads::{ConsumerSpec, Span};

const REPLAY_EVERY: Span = Span::ms(0, 400);
/// When [`Reader::Later`] begins.
const LATER: Span = Span::ms(2_000, 10_000);
/// How long the plain subscriber reads before it begins again.
const PLAIN_READ: Duration = Duration::from_secs(6);

/// Replays dead letters until the load is quiet, and at least one.
pub struct Replayer<N, E, A> {
    pub actor: Actor<N, E>,
    pub admin: Arc<A>,
    pub calls: Calls,
    pub channel: Name,
}

impl<N: Net, E: Runtime, A: KeysAdmin> Replayer<N, E, A> {
    pub async fn run(mut self) {
        let mut has_replayed = false;
        while !(has_replayed && self.actor.reached(LoadPhase::Quiet)) {
            let pause = REPLAY_EVERY.draw_ms(&mut self.actor.rng);
            if !self.actor.pause(pause, LoadPhase::Stop).await {
                return;
            }
            if let Ok(Some((letter, of))) = self.admin.first_letter(&self.channel).await {
                has_replayed |= self.replay(letter, of).await;
            }
        }
    }

    /// Asks until there is an answer. Returns whether the letter may have been replayed.
    async fn replay(&mut self, letter: Seq, of: Seq) -> bool {
        let (began, to_all) = (self.actor.now(), self.actor.rng.u8(..3) == 0);
        let mut is_repeated = false;
        let is_sure = loop {
            match self.admin.replay_letter(&self.channel, letter, to_all).await {
                Ok(is_replayed) => break is_replayed,
                Err(error) => self.actor.note("replays_repeated", error.to_string()),
            }
            is_repeated = true;
            if !self.actor.pause(AGAIN, LoadPhase::Stop).await {
                return false;
            }
        };
        if is_sure || is_repeated {
            let kind = CallKind::Replayed { of, to_all, is_sure };
            self.calls.record(&self.actor, ("", ""), began, kind);
        }
        is_sure || is_repeated
    }
}

/// The client of one [`Reader`].
pub struct ReaderClient<N, E> {
    pub actor: Actor<N, E>,
    pub reader: Reader,
    pub calls: Calls,
}

impl<N: Net, E: Runtime> ReaderClient<N, E> {
    /// Waits for its time, and reads until the load stops.
    pub async fn run(mut self) {
        match self.reader {
            Reader::Later => {
                let wait = LATER.draw_ms(&mut self.actor.rng);
                self.actor.pause(wait, LoadPhase::Drain).await;
            }
            Reader::Last => self.actor.until(LoadPhase::Drain).await,
            Reader::Failing | Reader::Plain => {}
        }
        let (began, env) = (self.actor.now(), self.actor.world.env.clone());
        let mut first_kept = None;
        let is_plain = self.reader == Reader::Plain;
        let end = if is_plain { LoadPhase::Drain } else { LoadPhase::Stop };
        while let Some(client) = self.actor.client(end).await {
            let ended = tokio::select! { biased;
                () = self.actor.until(LoadPhase::Stop) => Ok(()),
                () = env.sleep(PLAIN_READ), if is_plain => Ok(()),
                ended = self.read(&client, began, &mut first_kept) => ended,
            };
            client.close();
            if let Err(error) = ended {
                self.actor.note("key_readers_failed", error.to_string());
                self.actor.pause(AGAIN, LoadPhase::Stop).await;
            }
        }
    }

    /// The first event of the kept key is always given up, so that each run has a letter that no erasure takes.
    async fn read(
        &mut self,
        client: &Client,
        began: Duration,
        first_kept: &mut Option<Seq>,
    ) -> Result<()> {
        let mut attachment = self.attach(client).await?;
        let settler = attachment.settler();
        loop {
            let (mut handled, mut given_up) = (Vec::new(), Vec::new());
            for delivery in attachment.next().await? {
                let (seq, body) = (delivery.seq, delivery.event.body());
                let event = str::from_utf8(&body)?;
                // The events that fill a page have no body.
                let mut fails = false;
                if let Some((key, _)) = event.split_once('/') {
                    let kind = CallKind::Delivered { to: self.reader, seq };
                    self.calls.record(&self.actor, (key, event), began, kind);
                    let is_first = key == KEPT_KEY && *first_kept.get_or_insert(seq) == seq;
                    let is_drawn = self.actor.rng.u8(..5) < 2;
                    fails = self.reader == Reader::Failing && (is_first || is_drawn);
                }
                if fails { given_up.push(seq) } else { handled.push(seq) }
            }
            settler.settle(&handled, Verdict::Ack).await?;
            settler.settle(&given_up, Verdict::Terminate { reason: "it was drawn".into() }).await?;
        }
    }

    async fn attach(&self, client: &Client) -> Result<Attachment> {
        let Some(proxy) = self.reader.proxy() else {
            let options = SubscribeOptions::default().from(Start::All);
            return Ok(Attachment::Push(client.subscribe(Name::new(CHANNEL)?, options).await?));
        };
        let spec = ConsumerSpec {
            channel: CHANNEL.into(),
            // It outlasts a commit on the slowest disks, where the whole channel must fit into one credit.
            ack_wait_ms: 4_000,
            credit: 4_096,
            ..ConsumerSpec::new(proxy)
        };
        Ok(Attachment::create(client, &spec).await?)
    }
}
