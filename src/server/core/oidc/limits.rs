//! The limits on JWTs, and on a node's requests to their issuers.

use std::time::Duration;

/// The issuers in `oidc_file`. A file with more is refused.
pub const ISSUERS_MAX: usize = 32;
/// How long before its `nbf` and after its `exp` a JWT is accepted, because clocks differ.
pub const LEEWAY: Duration = Duration::from_secs(60);
/// The keys that an issuer publishes. With more, the fetch fails.
pub const KEYS_MAX: usize = 256;
/// How long an issuer's keys serve after their last fetch. Then its JWTs are refused with
/// `overloaded`.
pub const KEYS_AGE_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// The time between two fetches that unknown keys cause. Meanwhile, a JWT with an unknown key is
/// refused with `overloaded`.
pub const FETCH_PAUSE_MIN: Duration = Duration::from_secs(10);
/// How long a JWT with an unknown key waits for a fetch. Then it is refused with `overloaded`.
pub const FETCH_WAIT_MAX: Duration = Duration::from_secs(2);
/// The time for one request to an issuer. A slower one fails.
pub const REQUEST_TIME_MAX: Duration = Duration::from_secs(5);
/// The largest answer of an issuer. With a larger one, the request fails.
pub const ANSWER_BYTES_MAX: usize = 1 << 20;
/// Sign-ins to the console that a node completes at a time. Further ones are refused with
/// `overloaded`.
pub const SIGN_INS_MAX: usize = 8;
/// The largest body of `POST /v1/sign-in`. A larger one is refused with 413.
pub const SIGN_IN_BYTES_MAX: usize = 16 << 10;
