use aqueduct_client::types::{Event, Name};
use aqueduct_client::{Client, Job, JobError, Options, QueueOptions};

async fn resize(job: Job) -> Result<(), JobError> {
    println!("resizing {}", job.data::<String>()?);
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let servers = std::env::var("AQUEDUCT_SERVERS")?;
    let client = Client::connect(Options::new(servers.split(','))).await?;
    let images = client.queue(Name::new("images")?, QueueOptions::default());
    images.enqueue(&Event::of_json("cat.png")?).await?;
    Ok(images.worker().concurrency(8).until_empty().run(resize).await?)
}
