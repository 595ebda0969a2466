use aqueduct_client::types::{Event, Name};
use aqueduct_client::{Client, Handlers, Job, JobError, Options, QueueOptions};

async fn announce(job: Job, what: &str) -> Result<(), JobError> {
    println!("starting {}", job.event.event_type().unwrap_or_default());
    println!("{what} {}", job.data::<String>()?);
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let servers = std::env::var("AQUEDUCT_SERVERS")?;
    let client = Client::connect(Options::new(servers.split(','))).await?;
    let handlers = Handlers::new()
        .on("mail.send", |job| announce(job, "mail to"))
        .on("report.build", |job| announce(job, "report on"));
    let chores = client.queue(Name::new("chores")?, QueueOptions::default());
    chores.enqueue(&Event::of_json("ada")?.with_type("mail.send")).await?;
    chores.enqueue(&Event::of_json("sales")?.with_type("report.build")).await?;
    Ok(chores.worker().until_empty().run_handlers(handlers).await?)
}
