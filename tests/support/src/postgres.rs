//! PostgreSQL and PgBouncer on free loopback ports, in temporary directories.

use crate::cluster::Engine;
use crate::{LOOPBACK, Process, TIMEOUT, free_port, output, scratch, until};
use deedbook::Cluster;
use deedbook_postgres::{Options, PostgresCluster};
use std::cell::RefCell;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;

/// The password of the role `app`, which owns the database and is no superuser.
pub const PASSWORD: &str = "s3cret-pw";

/// The user ID under which servers run if the test runs as root, which they refuse.
const NOBODY: u32 = 65_534;

fn copy(from: &Path, to: &Path) {
    output(Command::new("cp").arg("-a").args([from, to]));
}

/// A program of the PostgreSQL on the path, or else of the newest one that Debian has installed.
fn program(name: &str) -> PathBuf {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten();
    let newest = versions
        .map(Result::unwrap)
        .max_by_key(|version| version.file_name().to_string_lossy().parse::<u32>().ok())
        .map(|version| version.path().join("bin"));
    let own = std::env::split_paths(&path).find(|directory| directory.join("initdb").exists());
    let directories = own.into_iter().chain(newest).chain(["/usr/sbin".into()]);
    let mut found = directories.map(|directory| directory.join(name));
    found.find(|path| path.exists()).unwrap_or(name.into())
}

#[derive(Debug)]
pub struct Postgres {
    process: RefCell<Option<Process>>,
    pub port: u16,
    home: TempDir,
}

impl Postgres {
    pub fn start() -> Self {
        let server = Self::without_data();
        server.initialize();
        server.run();
        server
    }

    /// A server whose commits wait for a disk, for measurements.
    pub fn durable() -> Self {
        let server = Self::at(tempfile::tempdir().unwrap());
        server.initialize();
        let settings = "fsync = on\nautovacuum = on\nshared_buffers = 128MB\n";
        server.write("data/postgresql.auto.conf", settings.as_bytes());
        server.run();
        server
    }

    pub fn without_data() -> Self {
        Self::at(scratch::directory())
    }

    fn at(home: TempDir) -> Self {
        if home.path().metadata().unwrap().uid() == 0 {
            chown(home.path(), Some(NOBODY), Some(NOBODY)).unwrap();
        }
        Self {
            process: RefCell::default(),
            port: free_port(),
            home,
        }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// Writes a file that only the server's user can read.
    pub fn write(&self, name: &str, content: &[u8]) -> PathBuf {
        let path = self.path(name);
        let owner = self.home.path().metadata().unwrap().uid();
        fs::write(&path, content).unwrap();
        chown(&path, Some(owner), None).unwrap();
        fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
        path
    }

    pub fn command(&self, name: &str) -> Command {
        let mut command = Command::new(program(name));
        let home = self.home.path();
        let owner = home.metadata().unwrap();
        command.env_clear().current_dir(home);
        command.uid(owner.uid()).gid(owner.gid());
        command.env("PATH", std::env::var_os("PATH").unwrap_or_default());
        command
            .env("PGHOST", LOOPBACK.to_string())
            .env("PGUSER", "admin");
        command.env("PGPORT", self.port.to_string());
        command
            .env("PGDATABASE", "postgres")
            .env("PGDATA", self.path("data"));
        command
    }

    /// Creates the data directory. `initdb` is slow, so all tests copy the result of one run.
    fn initialize(&self) {
        let version = output(self.command("initdb").arg("--version"));
        let program = std::env::current_exe().unwrap();
        let cache = &program.with_file_name("postgres-templates");
        fs::create_dir_all(cache).unwrap();
        let lock = File::create(cache.join("initdb.lock")).unwrap();
        lock.lock().unwrap();
        let template = cache.join(version.replace(|c: char| !c.is_alphanumeric(), "_"));
        if template.exists() {
            drop(lock);
            return copy(&template, &self.path("data"));
        }
        let flags = [
            "-Uadmin",
            "-Atrust",
            "-EUTF8",
            "--no-locale",
            "--no-sync",
            "--wal-segsize=1",
        ];
        output(self.command("initdb").args(flags));
        let access = format!(
            "host all,replication admin {LOOPBACK}/32 trust\n\
                      host all all {LOOPBACK}/32 scram-sha-256\n"
        );
        fs::write(self.path("data/pg_hba.conf"), access).unwrap();
        let settings = format!(
            "listen_addresses = '{LOOPBACK}'\nunix_socket_directories = ''\n\
                        password_encryption = 'scram-sha-256'\nshared_buffers = 32MB\n\
                        dynamic_shared_memory_type = mmap\nfsync = off\nwal_keep_size = 32MB\n\
                        autovacuum = off\n"
        );
        fs::write(self.path("data/postgresql.conf"), settings).unwrap();
        self.run();
        self.admin(&format!(
            "create role app login password '{PASSWORD}'; alter database postgres owner to app;
             grant all on schema public to app"
        ));
        // These databases are two thirds of the files that each test would copy.
        for name in ["template0", "template1"] {
            self.admin(&format!("alter database {name} is_template false"));
            self.admin(&format!("drop database {name}"));
        }
        self.stop();
        let staged = tempfile::tempdir_in(cache).unwrap();
        copy(&self.path("data"), &staged.path().join("data"));
        fs::rename(staged.path().join("data"), template).unwrap();
    }

    fn spawn(&self, command: &mut Command, log: &str) -> Process {
        let log = File::options()
            .append(true)
            .create(true)
            .open(self.path(log));
        Process::spawn(command.stderr(log.unwrap()))
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap()
    }

    /// Starts the server, and waits until it takes connections.
    pub fn run(&self) {
        let mut process = self.spawn(&mut self.command("postgres"), "log");
        let pid = format!("{}\n", process.id());
        until("the server is ready", || {
            assert!(process.try_wait().unwrap().is_none(), "{}", self.log());
            let status = fs::read_to_string(self.path("data/postmaster.pid")).unwrap_or_default();
            status.starts_with(&pid) && status.trim_end().ends_with("ready")
        });
        self.process.replace(Some(process));
    }

    /// Shuts the server down cleanly.
    pub fn stop(&self) {
        self.process.take().unwrap().end("INT");
    }

    /// Ends the server without a checkpoint.
    pub fn crash(&self) {
        if let Some(process) = self.process.take() {
            process.end("QUIT");
        }
    }

    /// Runs SQL as the superuser, in one transaction, and returns what it prints.
    #[track_caller]
    pub fn admin(&self, sql: &str) -> String {
        output(self.command("psql").args(["-XAtq", "-c", sql]))
    }

    /// Starts SQL as the superuser, and does not wait for it.
    pub fn background(&self, sql: &str) -> Process {
        self.spawn(self.command("psql").args(["-Xq", "-c", sql]), "psql-log")
    }

    /// Runs a script as the role `app`, in one transaction.
    pub fn script(&self, sql: &str) {
        let mut command = self.command("psql");
        command.args(["-Xq1", "-Uapp", "-vON_ERROR_STOP=1", "-f-"]);
        command.env("PGPASSWORD", PASSWORD).stdout(Stdio::null());
        let mut psql = command.stdin(Stdio::piped()).spawn().unwrap();
        psql.stdin
            .take()
            .unwrap()
            .write_all(sql.as_bytes())
            .unwrap();
        assert!(psql.wait().unwrap().success());
    }

    /// Changes a setting of the server, and waits until it applies.
    pub fn set(&self, name: &str, value: &str) {
        self.admin(&format!("alter system set {name} = '{value}'"));
        self.admin("select pg_reload_conf()");
        until(name, || self.admin(&format!("show {name}")) == value);
    }

    pub fn dump(&self) -> String {
        self.dump_with(&[])
    }

    pub fn dump_with(&self, flags: &[&str]) -> String {
        output(
            self.command("pg_dump")
                .args(["-ndeedbook", "-O"])
                .args(flags),
        )
    }

    /// Copies the files of the stopped server.
    pub fn save_files(&self) {
        copy(&self.path("data"), &self.path("saved"));
    }

    pub fn restore_files(&self) {
        fs::remove_dir_all(self.path("data")).unwrap();
        fs::rename(self.path("saved"), self.path("data")).unwrap();
    }

    /// Makes a server without data a standby of this one.
    pub fn back_up_to(&self, standby: &Self) {
        let mut backup = self.command("pg_basebackup");
        backup.args(["-R", "-N", "-cfast", "-D"]);
        output(backup.arg(standby.path("data")));
    }

    /// A running standby that has every commit that this server acknowledges.
    pub fn synchronous_standby(&self) -> Self {
        let standby = Self::without_data();
        self.back_up_to(&standby);
        standby.run();
        self.set("synchronous_standby_names", "*");
        let state = "select sync_state from pg_stat_replication";
        until("the standby is synchronous", || self.admin(state) == "sync");
        standby
    }

    /// Changes settings that need a restart.
    pub fn restart_with(&self, settings: &str) {
        self.stop();
        self.write("data/postgresql.auto.conf", settings.as_bytes());
        self.run();
    }

    /// Runs statements as the superuser, and keeps their transaction open until the result is
    /// dropped.
    pub fn hold(&self, sql: &str) -> Process {
        let mut command = self.command("psql");
        command
            .arg("-XAtq")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut psql = Process::spawn(&mut command);
        let script = format!("begin; {sql}; select 'held';\n");
        psql.stdin
            .as_mut()
            .unwrap()
            .write_all(script.as_bytes())
            .unwrap();
        let mut lines = BufReader::new(psql.stdout.as_mut().unwrap()).lines();
        assert!(lines.any(|line| line.unwrap() == "held"));
        psql
    }

    /// How many connections of the role `app` meet a condition on `pg_stat_activity`.
    pub fn connections(&self, condition: &str) -> usize {
        let all = "select count(*) from pg_stat_activity where usename = 'app'";
        self.admin(&format!("{all} and {condition}"))
            .parse()
            .unwrap()
    }

    pub fn drop_connections(&self) {
        self.admin("select pg_terminate_backend(pid) from pg_stat_activity where usename = 'app'");
    }

    pub fn url(&self) -> String {
        url(&[self.port])
    }

    pub fn url_as(&self, role: &str, password: &str) -> String {
        url_as(role, password, &[self.port])
    }

    /// A URL with a host name for TLS to verify. Its `hostaddr` keeps the name from being resolved.
    pub fn url_with_host_name(&self, name: &str) -> String {
        let port = self.port;
        format!("postgres://app:{PASSWORD}@{name}:{port}/postgres?hostaddr={LOOPBACK}")
    }

    pub fn connect(&self, options: Options) -> PostgresCluster {
        connect(&self.url(), options)
    }

    /// Starts PgBouncer in transaction mode in front of this server. Returns its process and URL.
    pub fn pooler(&self) -> (Process, String) {
        let (process, port) = self.pooler_with("");
        (process, url(&[port]))
    }

    /// Starts PgBouncer with further `parameters` for its connections to this server. Returns its
    /// process and port.
    pub fn pooler_with(&self, parameters: &str) -> (Process, u16) {
        let port = free_port();
        let users = self.write("users", format!("\"app\" \"{PASSWORD}\"\n").as_bytes());
        let settings = format!(
            "[databases]\npostgres = host={LOOPBACK} port={} {parameters}\n\
             [pgbouncer]\npool_mode = transaction\n\
             listen_addr = {LOOPBACK}\nlisten_port = {port}\nunix_socket_dir =\n\
             default_pool_size = 4\nserver_round_robin = 1\nserver_login_retry = 1\n\
             auth_type = scram-sha-256\nauth_file = {}\n",
            self.port,
            users.display()
        );
        let settings = self.write("pgbouncer.ini", settings.as_bytes());
        let process = self.spawn(self.command("pgbouncer").arg(settings), "pooler-log");
        until("the pooler is ready", || {
            let log = fs::read_to_string(self.path("pooler-log")).unwrap();
            log.contains("process up")
        });
        (process, port)
    }
}

impl Engine for Postgres {
    const ADDRESS_VARIABLE: &str = "DATABASE_URL";

    fn start_server() -> Self {
        Self::start()
    }

    fn address(&self) -> String {
        self.url()
    }

    fn connect_broker(address: &str, session_ttl: Duration) -> Cluster {
        connect(address, options().session_ttl(session_ttl)).into()
    }

    fn connect_observer(&self, session_ttl: Duration) -> Cluster {
        let mut options = options().session_ttl(session_ttl);
        if self.admin("select to_regnamespace('deedbook') is not null") == "t" {
            options = options.existing();
        }
        self.connect(options).into()
    }

    fn forget_ended_sessions(&self) {
        self.admin("delete from deedbook.ended_sessions");
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        self.crash();
    }
}

/// A URL for the role `app` that lists a server on each of the ports.
pub fn url(ports: &[u16]) -> String {
    url_as("app", PASSWORD, ports)
}

pub fn url_as(role: &str, password: &str, ports: &[u16]) -> String {
    let hosts: Vec<_> = ports
        .iter()
        .map(|port| format!("{LOOPBACK}:{port}"))
        .collect();
    format!("postgres://{role}:{password}@{}/postgres", hosts.join(","))
}

/// Options whose timeout a busy machine does not reach.
pub fn options() -> Options {
    Options::default().timeout(TIMEOUT / 2)
}

pub fn connect(url: &str, options: Options) -> PostgresCluster {
    PostgresCluster::connect(url, options)
        .wait_result()
        .unwrap()
}
