use aqueduct_client::types::{Name, Start};
use aqueduct_client::{Client, Job, JobError, Options, SubscribeOptions};

async fn bill(job: Job) -> Result<(), JobError> {
    let order: serde_json::Value = job.event.json().map_err(JobError::give_up)?;
    println!("billing order {}", order["number"]);
    Ok(()) // acknowledges the event; an error has it retried
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let servers = std::env::var("AQUEDUCT_SERVERS")?;
    let client = Client::connect(Options::new(servers.split(','))).await?;
    let billing = SubscribeOptions::durable(Name::new("billing")?).from(Start::All);
    let worker = client.worker(Name::new("orders")?, billing).concurrency(16);
    Ok(worker.until(tokio::signal::ctrl_c()).run(bill).await?)
}
