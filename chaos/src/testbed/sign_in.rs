//! The tokens and the issuer of a testbed whose nodes accept JWTs.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Result;

use super::certificates::write;
use super::issuer::Issuer;
use super::options::TestbedOptions;

/// What clients need to sign in.
#[derive(Clone)]
pub struct SignIn {
    pub issuer: Arc<Issuer>,
    /// A free path for the issuer's tokens.
    pub jwt_file: PathBuf,
    pub(super) root_token: String,
    pub(super) root_token_file: PathBuf,
}

impl SignIn {
    /// The user for whom the issuer's tokens stand. The testbed does not add it.
    pub const USER: &str = "workers";

    /// Starts the issuer, writes the nodes' files, and names them in `options`.
    pub(super) async fn start(options: &mut TestbedOptions) -> Result<SignIn> {
        let issuer = Arc::new(Issuer::start().await?);
        let random_token = || format!("{:032x}", fastrand::u128(..));
        let root_token = random_token();
        let mut add_file = |setting: &str, text: &str| {
            let file = options.dir.join(setting);
            options.node_config += &format!("{setting} = {file:?}\n");
            write(&file, text).map(|()| file)
        };
        add_file("oidc_file", &issuer.settings(SignIn::USER))?;
        add_file("cluster_token_file", &random_token())?;
        let root_token_file = add_file("client_token_file", &root_token)?;
        Ok(SignIn { issuer, jwt_file: options.dir.join("jwt"), root_token, root_token_file })
    }
}
