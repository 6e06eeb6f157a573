//! The application chooses the cryptography provider of rustls, for both engines.

use deedbook_etcd::{EtcdCluster, Tls};
use deedbook_postgres::PostgresCluster;
use deedbook_test_support::child_test;
use deedbook_test_support::etcd::{Etcd, patient};
use rustls::crypto::{CryptoProvider, KeyProvider};
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::SigningKey;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

/// Refuses every key, and counts how many it was given.
#[derive(Debug)]
struct RefusedKeys(AtomicUsize);

impl KeyProvider for RefusedKeys {
    fn load_private_key(
        &self,
        _: PrivateKeyDer<'static>,
    ) -> Result<Arc<dyn SigningKey>, rustls::Error> {
        self.0.fetch_add(1, SeqCst);
        Err(rustls::Error::General("not in the vault".to_owned()))
    }
}

#[test]
fn engines_use_the_installed_provider() {
    static KEYS: RefusedKeys = RefusedKeys(AtomicUsize::new(0));

    // A provider is installed for good, so the test repeats itself in a process of its own.
    if std::env::var_os("INSTALL_PROVIDER").is_none() {
        let mut test = child_test("provider::engines_use_the_installed_provider");
        let output = test.env("INSTALL_PROVIDER", "1").output().unwrap();
        let report = String::from_utf8_lossy(&output.stdout);
        assert!(report.contains("1 passed"), "{report}");
        return;
    }
    #[allow(deprecated, reason = "any provider will do")]
    let provider = CryptoProvider {
        key_provider: &KEYS,
        ..rustls::crypto::ring::default_provider()
    };
    provider.install_default().unwrap();
    let files = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tls");
    // The key is loaded before the first byte is sent, so any listener will do.
    let server = Etcd::one();
    let host = server.host();

    let url = format!("postgres://app@{host}?sslcert={files}/client.pem&sslkey={files}/client.key");
    let refused = PostgresCluster::connect(&url, Default::default()).wait_result();
    assert!(
        refused
            .unwrap_err()
            .to_string()
            .contains("not in the vault")
    );
    assert_eq!(KEYS.0.load(SeqCst), 1);

    let read = |name| std::fs::read(format!("{files}/{name}")).unwrap();
    let tls = Tls::default().authority(read("authority.pem"));
    let tls = tls.identity(read("client.pem"), read("client.key"));
    EtcdCluster::connect([format!("https://{host}")], patient().tls(tls)).unwrap_err();
    assert_eq!(KEYS.0.load(SeqCst), 2);
}

#[test]
fn ring_is_linked_unless_the_application_opts_out() {
    for engine in ["deedbook-postgres", "deedbook-etcd"] {
        for (flags, is_linked) in [("", true), ("--cfg deedbook_no_ring", false)] {
            let mut cargo = Command::new(env!("CARGO"));
            cargo.args([
                "tree",
                "--offline",
                "--no-default-features",
                "--edges=normal",
            ]);
            cargo.args(["--prefix=none", "--package", engine]);
            let output = cargo.env("RUSTFLAGS", flags).output().unwrap();
            assert!(output.status.success(), "{output:?}");
            let tree = String::from_utf8(output.stdout).unwrap();
            assert_eq!(tree.contains("\nring v"), is_linked, "{engine} {flags}");
        }
    }
}
