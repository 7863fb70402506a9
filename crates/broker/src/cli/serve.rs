//! `ottla serve`: loads the configuration, runs the broker, and stops it in order.

use std::collections::BTreeSet;
use std::io::{IsTerminal, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_cli::exit::{Exit, fail};
use ottla_cli::load;
use ottla_cli::load::LoadedConfig;
use ottla_cli::node_command::ServeArgs;
use ottla_config::report::Verdict;
use ottla_config::{BrokerConfig, HTTP_LISTENER};
use ottla_controller::raft_log::MetadataLogError;
use ottla_node::descriptors;
use ottla_replication::cluster::JoinError;
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_runtime::computation::idle_workers::WORKERS;
use ottla_runtime::computation::{spawn, stalled_workers};
use ottla_runtime::shutdown::{Shutdown, Signals};
use ottla_security::tls::SslContexts;
use ottla_storage::LogDirError;
use ottla_storage::log_dir::in_use;
use ottla_telemetry::disk::advice_after_failed_write;
use ottla_telemetry::{BrokerState, Telemetry, log};
use ottla_web::listener::{HttpContext, HttpServer, Site};

use super::ephemeral;
use crate::banner::{Http, Started};
use crate::server::{DataDirError, RunningBroker, StartError};
use crate::{preflight, supervisor};

/// How this process was started.
#[derive(Clone, Copy)]
struct Launch {
    at: Duration,
    ephemeral: bool,
}

pub(super) fn run(args: &ServeArgs) -> Exit {
    let launch = Launch {
        at: SystemClock.monotonic(),
        ephemeral: args.ephemeral,
    };
    if let Some(dir) = &args.node_dir
        && let Err(error) = ephemeral::follow_parent(dir, args.faults)
    {
        return fail(Exit::Config, &error.to_string());
    }
    let needs_dir = args.ephemeral && args.node_dir.is_none();
    let data_dir = match needs_dir.then(ephemeral::data_dir).transpose() {
        Ok(data_dir) => data_dir,
        Err(error) => {
            return fail(
                Exit::Io,
                &format!("cannot create a data directory: {error}"),
            );
        }
    };
    let load = {
        let args = args.clone();
        let data_dir = data_dir.as_ref().map(|dir| dir.path().to_owned());
        move || match data_dir.as_ref().or(args.node_dir.as_ref()) {
            Some(data_dir) => ephemeral::load(&args, data_dir),
            None => load::from_args(&args.config),
        }
    };
    let mut loaded = match load() {
        Ok(loaded) => loaded,
        Err(error) => return fail(Exit::Config, &error),
    };
    let config = match std::mem::replace(&mut loaded.config, Ok(BrokerConfig::default())) {
        Ok(config) => Arc::new(config),
        Err(error) => return fail(Exit::Config, &error.to_string()),
    };
    let format = if config.ottla.ottla_log_format == "json" {
        log::LogFormat::Json
    } else {
        log::LogFormat::Text
    };
    let log = log::Log::start(format, &config.ottla.ottla_log_level);
    log_findings(&loaded);
    if let Some(line) = config.memory_summary() {
        tracing::info!("{line}");
    }
    raise_file_limit();
    descriptors::grow_table();
    if let Err(reason) = preflight::check_image_data(&config) {
        return fail_logged(Exit::Config, &reason);
    }
    let (dirs, written): (Vec<_>, BTreeSet<_>) = match args.ephemeral {
        true => Default::default(),
        false => (config.log_dirs(), preflight::written_dirs(&config)),
    };
    if let Err(reason) = written
        .iter()
        .try_for_each(|dir| preflight::check_private_tmp(dir))
    {
        return fail_logged(Exit::Config, &reason);
    }
    let warnings = dirs.iter().flat_map(|dir| preflight::warnings(dir));
    let warnings = warnings.chain(
        written
            .iter()
            .filter_map(|dir| preflight::read_only_warning(dir)),
    );
    let volumes = ["/bitnami", "/bitnami/kafka"].map(Path::new);
    let volume = volumes
        .into_iter()
        .find(|dir| preflight::is_mount_point(dir));
    for line in warnings.chain(volume.and_then(|dir| preflight::unused_volume(&config, dir))) {
        tracing::warn!("{line}");
    }
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    WORKERS.observe(&mut runtime);
    let runtime = runtime
        .enable_all()
        .thread_name("ottla")
        .build()
        .and_then(|runtime| stalled_workers::watch(runtime.handle().clone()).map(|()| runtime));
    match runtime {
        Ok(runtime) => {
            let exit = runtime.block_on(async {
                reload_on_hangup(load, log);
                serve(config, launch, args.stop_with_stdin).await
            });
            // The process ends next. After a second signal other threads still use the runtime, and its timers would panic
            // if it were shut down.
            std::mem::forget(runtime);
            exit
        }
        Err(error) => fail(Exit::Failure, &format!("cannot start threads: {error}")),
    }
}

/// Logs the notable configuration keys, one per line, and a summary.
fn log_findings(loaded: &LoadedConfig) {
    for finding in loaded.report.notable() {
        match finding.verdict {
            Verdict::Unknown | Verdict::Removed | Verdict::Unsupported | Verdict::Warning => {
                tracing::warn!("{finding}")
            }
            _ => tracing::info!("{finding}"),
        }
    }
    let file = loaded
        .file
        .as_ref()
        .map_or("no file".to_owned(), |file| file.display().to_string());
    if !loaded.report.findings.is_empty() {
        tracing::info!(%file, "configuration: {}", loaded.report.summary());
    }
}

/// Raises the soft limit of open files as far as possible: every connection and every segment takes a file descriptor.
fn raise_file_limit() {
    use nix::sys::resource::{Resource, getrlimit, setrlimit};
    let raised = getrlimit(Resource::RLIMIT_NOFILE).and_then(|(soft, hard)| {
        let wanted = ottla_runtime::platform::current().max_open_files(hard);
        if soft < wanted {
            setrlimit(Resource::RLIMIT_NOFILE, wanted, hard)
        } else {
            Ok(())
        }
    });
    if let Err(error) = raised {
        tracing::warn!(%error, "cannot raise the open file limit");
    }
}

/// SIGHUP reloads the configuration and applies the one key that needs no restart: `ottla.log.level`.
fn reload_on_hangup(
    load: impl Fn() -> Result<LoadedConfig, String> + Send + Sync + 'static,
    log: log::Log,
) {
    let (load, log) = (Arc::new(load), Arc::new(log));
    on_hangup(move || {
        let (load, log) = (Arc::clone(&load), Arc::clone(&log));
        spawn::blocking(move || reload(load(), &log));
    });
}

/// Calls `action` at each SIGHUP.
fn on_hangup(action: impl Fn() + Send + 'static) {
    use tokio::signal::unix::{SignalKind, signal};
    match signal(SignalKind::hangup()) {
        Ok(mut hangup) => {
            spawn::task(async move {
                while hangup.recv().await.is_some() {
                    action();
                }
            });
        }
        Err(error) => tracing::warn!(%error, "cannot listen for SIGHUP"),
    }
}

fn reload(loaded: Result<LoadedConfig, String>, log: &log::Log) {
    let config = loaded.and_then(|loaded| loaded.config.map_err(|error| error.to_string()));
    let levels = config.map(|config| config.ottla.ottla_log_level);
    match levels.and_then(|levels| log.set_levels(&levels).map(|()| levels)) {
        Ok(levels) => tracing::info!(%levels, "reloaded the log levels"),
        Err(error) => tracing::warn!(%error, "cannot reload the configuration"),
    }
}

/// Runs until the first signal, then stops in order. A second signal ends the process at once.
async fn serve(config: Arc<BrokerConfig>, launch: Launch, stop_with_stdin: bool) -> Exit {
    let clock: Arc<dyn Clock> = Arc::new(SystemClock);
    let shutdown = Shutdown::new();
    // A member of a cluster serves its clients until the controller has moved its leaderships away.
    let leaving = Shutdown::new();
    let signals = match Signals::install(leaving.clone()) {
        Ok(signals) => signals,
        Err(error) => {
            return fail(
                Exit::Failure,
                &format!("cannot listen for signals: {error}"),
            );
        }
    };
    if stop_with_stdin && let Err(error) = ephemeral::stop_with_stdin() {
        return fail(
            Exit::Failure,
            &format!("cannot wait for the end of standard input: {error}"),
        );
    }
    let telemetry = Arc::new(Telemetry::new(&config, Arc::clone(&clock)));
    telemetry.set_state(BrokerState::Starting);
    // Health checks are served until the end of the shutdown, so the HTTP server has a separate signal.
    let http_shutdown = Shutdown::new();
    let certificates = match config
        .is_https()
        .then(|| SslContexts::for_http(&config, &clock))
        .transpose()
    {
        Ok(certificates) => certificates.map(Arc::new),
        Err(error) => return fail_logged(Exit::Config, &format!("ottla.http.listener: {error}")),
    };
    let site = Arc::default();
    let http = match start_http(&config, &telemetry, &site, certificates, &http_shutdown).await {
        Ok(http) => http,
        Err(reason) => return fail_to_listen(&config, &reason),
    };
    tokio::select! {
        code = signals.second() => Exit::Signal(code),
        exit = run_broker(config, (telemetry, site), clock, (shutdown, leaving), &signals, http, launch) => exit,
    }
}

/// Reports a listener that cannot be bound. If a broker already runs on the same data directory, that is the cause to
/// name.
fn fail_to_listen(config: &BrokerConfig, reason: &str) -> Exit {
    let mut holders = config.log_dirs().into_iter().map(|dir| in_use(&dir));
    match holders.find_map(|holder| holder.ok().flatten()) {
        Some(holder) => fail_logged(Exit::Locked, &holder),
        None => fail_logged(Exit::Failure, reason),
    }
}

/// Binds and serves the HTTP listener, unless it is disabled.
async fn start_http(
    config: &Arc<BrokerConfig>,
    telemetry: &Arc<Telemetry>,
    site: &Arc<Site>,
    certificates: Option<Arc<SslContexts>>,
    shutdown: &Shutdown,
) -> Result<Option<Http>, String> {
    let Some(endpoint) = config.http_listener() else {
        return Ok(None);
    };
    let failed = |error: std::io::Error| {
        format!(
            "cannot listen on {endpoint} for metrics and health: {error}; set ottla.http.listener to another address, or leave it empty to disable it"
        )
    };
    let mut server = HttpServer::bind(&endpoint).await.map_err(failed)?;
    let http = Http {
        address: server.local_addr().map_err(failed)?,
        is_https: config.is_https(),
        status_page: server.issue_token(config).map_err(failed)?,
    };
    // A node may wait for its cluster for long, and the page tells why.
    if !config.is_single_node() {
        tracing::info!("the status page is at {}", http.status_page);
    }
    if let Some(certificates) = certificates
        && let Some(context) = certificates.for_listener(HTTP_LISTENER)
    {
        server = server.with_tls(Arc::new(move || context.server_config()));
        certificates.watch(shutdown);
        telemetry.add(Arc::clone(&certificates) as _);
        on_hangup(move || certificates.reload());
    }
    if let Some(warning) = config.http_password_warning() {
        tracing::warn!("{warning}");
    }
    let context = HttpContext {
        site: Arc::clone(site),
        telemetry: Arc::clone(telemetry),
        config: Arc::clone(config),
    };
    spawn::task(server.serve(context, shutdown.clone()));
    Ok(Some(http))
}

async fn run_broker(
    config: Arc<BrokerConfig>,
    (telemetry, site): (Arc<Telemetry>, Arc<Site>),
    clock: Arc<dyn Clock>,
    (shutdown, leaving): (Shutdown, Shutdown),
    signals: &Signals,
    http: Option<Http>,
    launch: Launch,
) -> Exit {
    let busy = supervisor::busy();
    let started = RunningBroker::start_on(
        Arc::new(ottla_storage::OsFs),
        Arc::clone(&config),
        Arc::clone(&telemetry),
        site,
        Arc::clone(&clock),
        shutdown.clone(),
    );
    tokio::pin!(started);
    let started = tokio::select! {
        started = &mut started => started,
        () = leaving.requested() => {
            shutdown.request();
            started.await
        }
    };
    let broker = match started {
        Ok(broker) => broker,
        Err(error @ StartError::Cluster(JoinError::Stopped)) => {
            tracing::info!("{error}");
            return Exit::Success;
        }
        Err(error @ StartError::Listen { .. }) => {
            return fail_to_listen(&config, &error.to_string());
        }
        Err(error) => {
            let (exit, mut reason) = (exit_code(&error), error.to_string());
            let mut dirs = config
                .log_dirs()
                .into_iter()
                .filter(|_| exit != Exit::Config);
            if let Some(advice) = dirs.find_map(|dir| preflight::access_advice(&dir)) {
                reason = format!("{reason}. {advice}");
            }
            return fail_logged(exit, &reason);
        }
    };
    reload_certificates_on_hangup(&broker);
    tokio::select! {
        () = broker.loaded() => {}
        () = leaving.requested() => {}
    }
    drop(busy);
    if !shutdown.is_requested() && !leaving.is_requested() {
        let took = clock.monotonic().saturating_sub(launch.at);
        announce(&config, &broker, http, took, launch.ephemeral);
    }
    tokio::select! {
        () = shutdown.requested() => {}
        () = leaving.requested() => {}
    }
    supervisor::notify(supervisor::State::Stopping);
    let _busy = supervisor::busy();
    tracing::info!("stopping");
    match broker.stop().await {
        Ok(()) if signals.any_received() || shutdown.is_planned() => {
            tracing::info!("stopped");
            Exit::Success
        }
        Ok(()) => fail_logged(Exit::Failure, "stopped because of the error above"),
        Err(error) => fail_logged(Exit::Io, &format!("not stopped cleanly: {error}")),
    }
}

/// SIGHUP also reads the certificates of TLS listeners again.
fn reload_certificates_on_hangup(broker: &RunningBroker) {
    for certificates in [broker.certificates()]
        .into_iter()
        .chain(broker.controller_certificates())
    {
        let certificates = Arc::clone(certificates);
        on_hangup(move || certificates.reload());
    }
}

/// Reports that the broker is ready: on the terminal, in the log, and to the supervisor.
fn announce(
    config: &BrokerConfig,
    broker: &RunningBroker,
    http: Option<Http>,
    took: Duration,
    ephemeral: bool,
) {
    let listeners = match broker.addresses() {
        [] => broker.controller_addresses().iter(),
        for_clients => for_clients.iter(),
    };
    let started = Started {
        node_id: config.node.node_id,
        cluster_id: broker.cluster_id().to_owned(),
        log_dirs: config.log_dirs(),
        is_new: broker.is_new(),
        listeners: listeners
            .map(|(name, address, protocol)| (name.to_string(), *address, *protocol))
            .collect(),
        http,
        schema_registry: broker.schema_registry_url().map(str::to_owned),
        took,
    };
    if ephemeral {
        // Whoever does not read it has the log.
        drop(writeln!(std::io::stdout().lock(), "{}", started.json()));
    } else if std::io::stderr().is_terminal() {
        eprint!("{}", started.banner());
    } else {
        started.log();
    }
    if config.ottla.ottla_log_kafka_start_lines {
        ottla_cli::print(&started.lines_of_kafka());
    }
    supervisor::notify(supervisor::State::Ready);
}

/// Logs why the broker stopped or did not start, and returns `exit`.
fn fail_logged(exit: Exit, reason: &str) -> Exit {
    for line in reason.lines().chain(advice_after_failed_write(reason)) {
        tracing::error!("{line}");
    }
    exit
}

/// The exit code for a failed start, which tells a supervisor whether a restart may help.
pub(super) fn exit_code(error: &StartError) -> Exit {
    match error {
        StartError::DataDir(error) => exit_code_of_dir(error),
        StartError::Ssl { .. } | StartError::SigningKeys { .. } => Exit::Config,
        StartError::Cluster(JoinError::Config(_) | JoinError::OwnQuorum(_)) => Exit::Config,
        StartError::MetadataLog(error) if is_of_others(&**error) => Exit::Config,
        StartError::Cluster(_) | StartError::MetadataLog(_) | StartError::Metadata(_) => Exit::Io,
        StartError::Listen { .. } | StartError::Io(_) => Exit::Failure,
    }
}

/// Whether the node is set up as a single one, but its metadata belongs to the controllers of a cluster.
fn is_of_others(error: &(dyn std::error::Error + 'static)) -> bool {
    let error = error.downcast_ref::<MetadataLogError>();
    matches!(error, Some(MetadataLogError::NotSoleVoter(_)))
}

/// The exit code for an unusable data directory.
pub(super) fn exit_code_of_dir(error: &DataDirError) -> Exit {
    match error {
        DataDirError::Dir(LogDirError::Locked { .. }) => Exit::Locked,
        DataDirError::Dir(_)
        | DataDirError::Format { .. }
        | DataDirError::NoMetaProperties(_)
        | DataDirError::ZooKeeper { .. } => Exit::Io,
        DataDirError::ClusterId { .. }
        | DataDirError::NodeId { .. }
        | DataDirError::Duplicate { .. }
        | DataDirError::NoMetadata { .. }
        | DataDirError::Emptied { .. }
        | DataDirError::NoClusterId
        | DataDirError::OtherCluster { .. } => Exit::Config,
    }
}
