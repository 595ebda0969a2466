use aqueduct_client::types::{Event, Name};
use aqueduct_client::{Client, LaneChoice, Options};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let servers = std::env::var("AQUEDUCT_SERVERS")?;
    let client = Client::connect(Options::new(servers.split(','))).await?;
    let publisher = client.publisher(Name::new("orders")?, LaneChoice::Fresh).await?;
    let order = serde_json::json!({"number": 17, "total": 42.5});
    let event = Event::of_json(&order)?.with_type("order.paid").with_id(17).with_key("ada");
    let ack = publisher.publish(&event).await?; // returns when a majority has it
    println!("accepted as event {}", ack.seq);
    Ok(())
}
