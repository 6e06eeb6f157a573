//! Connects to either engine.

use deedbook::Cluster;
use deedbook_postgres::PostgresCluster;
use std::error::Error;

pub(crate) fn connect(address: &str) -> Result<Cluster, Box<dyn Error>> {
    Ok(match address.parse::<deedbook_etcd::Address>() {
        Ok(address) => address.connect(Default::default())?.into(),
        Err(_) => {
            let connecting = PostgresCluster::connect(address, Default::default());
            connecting.wait_result()?.into()
        }
    })
}
