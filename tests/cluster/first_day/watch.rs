use aqueduct_client::transport::Network;
use aqueduct_client::{AdminClient, AdminOptions};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let servers = std::env::var("AQUEDUCT_SERVERS")?;
    let mut options = AdminOptions::new(servers.split(','));
    if let Ok(file) = std::env::var("AQUEDUCT_TOKEN_FILE") {
        options = options.with_token_file(file);
    }
    let admin = match std::env::var("AQUEDUCT_CA_FILE") {
        Ok(file) => AdminClient::over(Network::with_ca_file(file)?, options),
        Err(_) => AdminClient::by_scheme(options),
    };
    loop {
        match admin.status(false).await {
            Ok(status) => println!("the leader is {:?}", status.value.leader.map(|id| id.0)),
            Err(error) => println!("no status: {error}"),
        }
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    }
}
