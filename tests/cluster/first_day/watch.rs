use aqueduct_client::{AdminClient, AdminOptions};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let servers = std::env::var("AQUEDUCT_SERVERS")?;
    let admin = AdminClient::new(AdminOptions::new(servers.split(',')));
    loop {
        match admin.status(false).await {
            Ok(status) => println!("the leader is {:?}", status.value.leader.map(|id| id.0)),
            Err(error) => println!("no status: {error}"),
        }
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    }
}
