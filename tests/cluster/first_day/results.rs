use std::time::Duration;

use aqueduct_client::types::{Event, Name};
use aqueduct_client::{Client, Handlers, Job, JobError, JobStage, Options, QueueOptions};

async fn add(job: Job) -> Result<i64, JobError> {
    let numbers: Vec<i64> = job.data()?;
    for done in 1..=numbers.len() {
        job.progress(&format!("{done} of {}", numbers.len()));
    }
    Ok(numbers.iter().sum())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let servers = std::env::var("AQUEDUCT_SERVERS")?;
    let client = Client::connect(Options::new(servers.split(','))).await?;
    let options = QueueOptions::default().keep_results(Duration::from_secs(24 * 3600));
    let sums = client.queue(Name::new("sums")?, options);
    let wanted = sums.enqueue(&Event::of_json(&[40, 2])?).await?;
    let unwanted = sums.enqueue(&Event::of_json(&[1, 2, 3])?).await?;
    if sums.cancel(&unwanted).await? == JobStage::Waiting {
        println!("it was waiting");
    }
    sums.worker().until_empty().run_handlers(Handlers::new().otherwise(add)).await?;

    let wait = Duration::from_secs(30);
    println!("{}", sums.progress::<String>(&wanted).await?.unwrap_or_default());
    println!("{}", sums.result::<i64>(&wanted, wait).await?);
    if sums.result::<i64>(&unwanted, wait).await.is_err() {
        println!("no result, because it is {}", sums.status(&unwanted).await?.phase);
    }
    Ok(())
}
