//! Gets the tokens with which mirrors, commands and nodes log in, and renews them before they expire.
//!
//! All connections of a process that have the same settings share one source, as with Kafka's `LoginManager`. So a mirror
//! that reads its file again keeps its token. A token stays in use for as long as it is valid, whatever the provider does.

use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until, timeout};

use super::client_credentials::ClientCredentials;
use super::msk_iam::MskIam;
pub use super::token::NoToken;
use super::token::Token;
use ottla_config::Password;
use ottla_runtime::computation::spawn;
use ottla_storage::lock::lock;
use ottla_telemetry::problem::{Kind, Problem, Problems, Subject};

/// Limit for one request to a provider.
const FETCH_LIMIT: Duration = Duration::from_secs(10);
/// The pause after the first failed request. It doubles with each further one.
const FIRST_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(10);
/// The least time between two tokens, however soon they expire or are refused.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// A token is renewed at least this often.
const MAX_LIFETIME: Duration = Duration::from_secs(24 * 3600);

static SOURCES: Mutex<Vec<Weak<TokenSource>>> = Mutex::new(Vec::new());

/// Who gives out the tokens.
#[derive(Debug, PartialEq)]
pub enum Provider {
    ClientCredentials(Box<ClientCredentials>),
    MskIam(Box<MskIam>),
}

/// The current token of a provider.
#[derive(Debug)]
pub struct TokenSource {
    provider: Provider,
    /// The part of a token's lifetime after which it is renewed.
    window_factor: f64,
    state: Mutex<State>,
    /// Held during a request, so that connections share it.
    asking: Semaphore,
    renewer: Mutex<Option<JoinHandle<()>>>,
}

/// What the requests so far have brought.
#[derive(Debug, Default)]
struct State {
    /// The token, and when it expires.
    token: Option<(Password, Instant)>,
    /// A broker has refused it.
    is_refused: bool,
    /// Why the last request has failed, and the pause after it.
    failure: Option<(NoToken, Duration)>,
    /// No request is made before this time.
    earliest: Option<Instant>,
    renew_at: Option<Instant>,
}

impl State {
    fn valid(&self, now: Instant) -> Option<Password> {
        let token = self.token.as_ref().filter(|(_, expiry)| now < *expiry);
        token.map(|(value, _)| value.clone())
    }

    /// A request that began at `asked` has had this outcome at `now`.
    fn learn(
        &mut self,
        outcome: Result<Token, NoToken>,
        factor: f64,
        asked: Instant,
        now: Instant,
    ) {
        match outcome {
            Ok(Token { value, lifetime }) => {
                let lifetime = lifetime.min(MAX_LIFETIME);
                *self = Self {
                    token: Some((value, asked + lifetime)),
                    earliest: Some(now + MIN_INTERVAL.min(lifetime)),
                    renew_at: Some((asked + lifetime.mul_f64(factor)).max(now + MIN_INTERVAL)),
                    ..Self::default()
                };
            }
            Err(error) => {
                let last = self.failure.as_ref().map(|(_, pause)| *pause);
                let pause = last.map_or(FIRST_BACKOFF, |last| (2 * last).min(MAX_BACKOFF));
                self.failure = Some((error, pause));
                self.earliest = Some(now + pause);
                self.renew_at = self.earliest;
            }
        }
    }
}

impl TokenSource {
    /// The source with these settings. It asks for nothing before its first use.
    pub fn shared(provider: Provider, window_factor: f64) -> Arc<Self> {
        let mut sources = lock(&SOURCES);
        sources.retain(|source| source.strong_count() > 0);
        let mut known = sources.iter().filter_map(Weak::upgrade);
        let same = known.find(|it| it.provider == provider && it.window_factor == window_factor);
        same.unwrap_or_else(|| {
            let source = Arc::new(Self {
                provider,
                window_factor,
                state: Mutex::default(),
                asking: Semaphore::new(1),
                renewer: Mutex::default(),
            });
            sources.push(Arc::downgrade(&source));
            source
        })
    }

    /// A valid token. The provider is waited for only if there is none, or a broker has refused it.
    pub async fn token(self: &Arc<Self>) -> Result<Password, NoToken> {
        let needs_new = |state: &State| state.is_refused || state.valid(Instant::now()).is_none();
        if needs_new(&lock(&self.state)) {
            self.renew_if(&needs_new).await;
        }
        self.keep_renewing();
        let state = lock(&self.state);
        state
            .valid(Instant::now())
            .ok_or_else(|| match &state.failure {
                Some((error, _)) => error.clone(),
                None => NoToken::Unavailable("the provider's token has already expired".to_owned()),
            })
    }

    /// A broker has refused this token, perhaps because the provider has new keys.
    pub fn refused(&self, token: &Password) {
        let mut state = lock(&self.state);
        state.is_refused |= state.token.as_ref().is_some_and(|(own, _)| own == token);
    }

    /// Add the sources of this process whose last request has failed.
    pub fn find_problems(found: &mut Problems) {
        let sources = Vec::from_iter(lock(&SOURCES).iter().filter_map(Weak::upgrade));
        for source in sources {
            let state = lock(&source.state);
            let Some((error, _)) = &state.failure else {
                continue;
            };
            let has_none = state.valid(Instant::now()).is_none();
            let text = if has_none {
                "this node has no valid token, so it cannot open connections that need one"
            } else {
                "this node cannot renew its token, which is still valid"
            };
            let problem = Problem::new(Kind::TokenNotRenewed, Subject::Node, text.to_owned());
            found.add(problem.with_detail(error.to_string()).urgent(has_none));
        }
    }

    /// Start the task that renews the token, unless it runs. It ends with the source, or with the runtime that it is on.
    fn keep_renewing(self: &Arc<Self>) {
        let mut renewer = lock(&self.renewer);
        if renewer.as_ref().is_some_and(|task| !task.is_finished()) {
            return;
        }
        let weak = Arc::downgrade(self);
        let is_due = |state: &State| state.renew_at <= Some(Instant::now());
        *renewer = Some(spawn::task(async move {
            while let Some(source) = weak.upgrade() {
                source.renew_if(&is_due).await;
                let now = Instant::now();
                // A connection may get another token in the meantime, or fail to.
                let next = lock(&source.state).renew_at.unwrap_or(now);
                drop(source);
                sleep_until(next.min(now + MAX_BACKOFF)).await;
            }
        }));
    }

    /// Ask the provider, if that is still `needed` when the running request has ended.
    async fn renew_if(&self, needed: &(dyn Fn(&State) -> bool + Sync)) {
        let began = Instant::now();
        let _turn = self.asking.acquire().await;
        {
            let state = lock(&self.state);
            if !needed(&state) || Some(began) < state.earliest {
                return;
            }
        }
        let asked = Instant::now();
        let fetched = async {
            match &self.provider {
                Provider::ClientCredentials(client) => client.fetch().await,
                Provider::MskIam(iam) => iam.fetch().await,
            }
        };
        // Each future that opens a connection contains this one. With its full type, they exceed the compiler's recursion limit.
        let fetched: Pin<Box<dyn Future<Output = _> + Send>> = Box::pin(fetched);
        let outcome = timeout(FETCH_LIMIT, fetched).await.unwrap_or_else(|_| {
            let seconds = FETCH_LIMIT.as_secs();
            Err(NoToken::Unavailable(format!(
                "the provider of tokens has not answered for {seconds} s"
            )))
        });
        let mut state = lock(&self.state);
        match (&outcome, &state.failure) {
            (Ok(_), Some(_)) => ottla_runtime::info!("got a new token for OAUTHBEARER again"),
            (Err(error), None) => {
                ottla_runtime::warn!("cannot get a new token, trying again: {error}")
            }
            _ => {}
        }
        state.learn(outcome, self.window_factor, asked, Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    #[test]
    fn a_token_outlasts_failures_and_is_renewed_before_it_expires() {
        for seed in seeds(200) {
            let mut random = Random(seed);
            let mut state = State::default();
            let mut now = Instant::now();
            let mut expiry = now;
            for _ in 0..50 {
                let asked = now;
                now += Duration::from_millis(random.below(500));
                let lifetime = Duration::from_secs(10 + random.below(4000));
                let value = Password::new("token".to_owned());
                let has_failed = random.below(3) > 0;
                let outcome = if has_failed {
                    Err(NoToken::Unavailable("down".to_owned()))
                } else {
                    expiry = asked + lifetime;
                    Ok(Token { value, lifetime })
                };
                state.learn(outcome, 0.8, asked, now);
                assert_eq!(state.valid(now).is_some(), now < expiry, "seed {seed}");
                let next = state.renew_at.unwrap();
                assert!(next > now && state.earliest <= Some(next), "seed {seed}");
                let latest = if has_failed {
                    now + MAX_BACKOFF
                } else {
                    expiry - lifetime / 6
                };
                assert!(next <= latest, "seed {seed}");
                now = next;
            }
        }
    }
}
