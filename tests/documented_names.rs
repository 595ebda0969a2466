//! Uses the Rust names that only the prose of the user docs shows, so that this file stops compiling when
//! one is gone. The examples of the docs cover the others.

#![allow(dead_code, reason = "compiling these functions is the check")]

use std::error::Error;
use std::time::Duration;

use aqueduct::node::{Reloader, Server};
use aqueduct_client::types::{Event, Name, Qos, QosKey};
use aqueduct_client::wire::admin::{ProxySpec, Target};
use aqueduct_client::{
    AdminClient, AdminError, AdminOptions, Client, ConnectionEvent, Delivery, Interruption, Job,
    JobError, LaneChoice, LeaseTerms, Puller, Queue, Settlements, Settler, SubscribeOptions,
    Transaction, Worker, transport,
};

type Done = Result<(), Box<dyn Error>>;

const PAUSE: Duration = Duration::from_secs(1);

async fn publishing(client: Client, channel: Name, event: Event, all: Transaction) -> Done {
    let version = client.key_version(&channel, "key").await?;
    client.key_events(&channel, "key").await?;
    client.publish_expecting(channel.clone(), &event, version).await?;
    client.transact(&all).await?;
    client.pull_supplier(channel.clone(), LaneChoice::Fresh).await?;
    let publisher = client.publisher(channel, LaneChoice::Fresh).await?;
    publisher.send(event.encode()?).await?.await?;
    publisher.publish_all(&[event]).await?;
    let _is_temporary = publisher.hindrance().map(|why| why.code.retryable());
    publisher.close().await;
    client.idle().await;
    transport::close_quic_connections().await;
    Ok(())
}

async fn subscribing(client: Client, channel: Name) -> Done {
    if let Some(ConnectionEvent::Reconnecting { reason, .. }) = client.observe().recv().await {
        return Err(reason.into());
    }
    let options = SubscribeOptions::default().types(["order.*".parse()?]).filter("total > 1");
    let subscriber = client.resume(channel, options, 17).await?;
    subscriber.missed();
    subscriber.leave().await;
    Ok(())
}

async fn pulling(mut puller: Puller, terms: LeaseTerms) -> Result<bool, Box<dyn Error>> {
    let deliveries = puller.fetch_with(1, PAUSE, terms).await?;
    Ok(deliveries.iter().any(|delivery| puller.is_suspect(delivery)))
}

async fn settling(settler: Settler, delivery: Delivery, totals: Settlements) -> Done {
    let (seq, _already) = (delivery.seq, totals.already);
    let _guard = settler.keep_leased(&[seq]);
    let _token = settler.token(&delivery);
    settler.touch(&[seq]).await?;
    settler.nack(&[seq], PAUSE).await?;
    settler.snooze(seq, PAUSE).await?;
    settler.fail(seq, PAUSE, "why").await?;
    settler.back_off(&delivery, "why").await?;
    settler.terminate(&[seq], "why").await?;
    Ok(settler.touch_for(&[delivery], PAUSE).await?)
}

fn working(worker: Worker) -> Worker {
    worker.interrupt(true).job_timeout(PAUSE).stop_timeout(PAUSE).until_empty()
}

async fn interrupted(job: Job) -> JobError {
    match job.interruption().unwrap_or(job.cancelled().await) {
        Interruption::Cancelled | Interruption::LeaseLost => JobError::give_up("why"),
        Interruption::Timeout => JobError::retry(PAUSE),
        _ => JobError::snooze(PAUSE),
    }
}

async fn enqueuing(queue: Queue, event: Event) -> Done {
    for job in queue.enqueue_batch(&[event.with_subject("a").with_source("/b")]).await? {
        queue.progress::<u8>(job?).await?;
    }
    Ok(())
}

async fn administering(options: AdminOptions, target: Target, spec: ProxySpec) -> Done {
    let admin = AdminClient::by_scheme(options);
    let spec = ProxySpec { qos: Qos::default().to_spec(), ..spec };
    admin.validate_qos(&target, &spec.qos).await?;
    if let Err(AdminError::Unknown { .. }) =
        admin.change_qos(&target, &[(QosKey::TIMEOUT, None)]).await
    {
        admin.qos_values(&target).await?;
    }
    Ok(())
}

fn embedding(server: &Server) -> Reloader {
    server.reloader()
}
