//! Why the server does not start.

use std::io;
use std::path::PathBuf;

use thiserror::Error;

use crate::admin::control::ControlError;
use crate::engine::EngineError;
use crate::engine::atomix::MapError;
use crate::security::SecurityError;
use crate::store::cassandra::setup::SetupError;
use crate::store::embedded::OpenError;
use crate::support::receipt::StoreError;
use crate::support::tls::TlsError;

/// Why the server does not start.
#[derive(Debug, Error)]
pub enum ServerError {
    /// A declared bucket type cannot be read or created. The text names its key or file.
    #[error("{0}")]
    BucketType(String),
    /// The server cannot be a member of its group.
    #[error("{0}")]
    Group(String),
    /// The archive of the configuration cannot be used, or the store is no standby of it.
    #[error("{0}")]
    Archive(String),
    /// The store cannot open the data directory.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The engine cannot start on the data directory.
    #[error("cannot start on the data directory {}: {cause}", data_dir.display())]
    Engine {
        /// The directory.
        data_dir: PathBuf,
        /// What failed.
        cause: EngineError,
    },
    /// The Atomix maps cannot start on the data directory.
    #[error("cannot load the Atomix maps in the data directory {}: {cause}", data_dir.display())]
    Maps {
        /// The directory.
        data_dir: PathBuf,
        /// What failed.
        cause: MapError,
    },
    /// The command needs a cluster, and the configuration names none.
    #[error(
        "this command needs a Cassandra cluster: set store = \"cassandra\", cassandra_contact_points and \
     cassandra_datacenter"
    )]
    NoCluster,
    /// A file for TLS is missing, or is not what it should be.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// Users, groups, sources and grants cannot be read.
    #[error("cannot start on the data directory {}: {cause}", data_dir.display())]
    Security {
        /// The directory.
        data_dir: PathBuf,
        /// What failed.
        cause: SecurityError,
    },
    /// The commands of `security_file` are not carried out.
    #[error("cannot apply security_file {}: {reason}", path.display())]
    SecurityFile {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The file with the token for metrics has no valid token.
    #[error("cannot read a token from metrics_token_file {}: {cause}", path.display())]
    MetricsToken {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        cause: io::Error,
    },
    /// The server is installed in a way that would ignore settings or lose data.
    #[error("{0}")]
    Installation(String),
    /// Security is off, and `allow_anonymous` is false.
    #[error(
        "security is off, so anyone who can reach the ports could read and delete all data. To require logins, set \
         OMBAK_SECURITY_FILE to a file of commands that include `enable`. To allow access without a login, set \
         OMBAK_ALLOW_ANONYMOUS=true. If the store already has users, start once with that variable and run `ombak \
         security enable`"
    )]
    Anonymous,
    /// The server cannot listen on an address.
    #[error("cannot listen on {address}: {cause}")]
    Listen {
        /// The address, as in the configuration.
        address: String,
        /// What the system said.
        cause: io::Error,
    },
    /// The data directory cannot be created.
    #[error("cannot create the data directory {}: {cause}", data_dir.display())]
    DataDir {
        /// The directory.
        data_dir: PathBuf,
        /// What the system said.
        cause: io::Error,
    },
    /// The cluster cannot be reached, or its tables cannot be used.
    #[error(transparent)]
    Session(Box<SetupError>),
    /// The cluster does not let this server write.
    #[error("cannot start on the cluster: {0}")]
    Cluster(StoreError),
    /// The file with the password for the cluster cannot be read.
    #[error("cannot read cassandra_password_file {}: {cause}", path.display())]
    PasswordFile {
        /// The file.
        path: PathBuf,
        /// What the system said.
        cause: io::Error,
    },
    /// The control socket cannot be created.
    #[error(transparent)]
    Control(#[from] ControlError),
    /// The system has no random numbers for a new data directory's identity.
    #[error("cannot generate random numbers: {0}")]
    Random(getrandom::Error),
    /// The system refuses to report signals.
    #[error("cannot install signal handlers: {0}")]
    Signals(io::Error),
}
