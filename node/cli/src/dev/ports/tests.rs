use clap::Parser as _;

use super::*;
use crate::cli::{Cli, Command};

/// Allocates ports for two nodes, treating the `taken` ports as in use.
fn plan(flags: &[&str], taken: &[u16]) -> Result<Ports, Failure> {
    let Command::Dev(args) = Cli::parse_from([&["kontiki", "dev"], flags].concat()).command else {
        panic!("expected the dev command");
    };
    args.ports.plan(2, &args.settings(), args.tls, |port| {
        if taken.contains(&port) { Err(io::ErrorKind::AddrInUse.into()) } else { Ok(()) }
    })
}

fn gateways(flags: &[&str], taken: &[u16]) -> Vec<Vec<u16>> {
    plan(flags, taken).unwrap().gateways.into_iter().map(|(_, ports)| ports).collect()
}

#[test]
fn only_the_default_base_port_uses_standard_gateway_ports() {
    assert_eq!(
        gateways(&[], &[]),
        [[9092, 9093], [9324, 9325], [5672, 5673], [15672, 15673], [2113, 2114], [8081, 8082]]
    );
    assert_eq!(gateways(&["--tls"], &[])[2], [5671, 5672]);
    let further = gateways(&["--base-port=2000", "--sqs-port=3000"], &[]);
    assert_eq!(
        further,
        [[2003, 2013], [3000, 3001], [2005, 2015], [2006, 2016], [2007, 2017], [2008, 2018]]
    );
    assert!(gateways(&["--set=node.amqp_listen=off"], &[])[2].is_empty());
}

#[test]
fn default_port_in_use_does_not_prevent_startup() {
    assert_eq!(gateways(&[], &[5673])[2], [9645, 9655]);
    let notes = plan(&[], &[5673]).unwrap().notes;
    assert!(notes[0].starts_with(
        "amqp cannot use port 5672 (see --amqp-port): cannot listen on 127.0.0.1:5673: "
    ));
    assert!(gateways(&[], &[5672, 9655])[2].is_empty());
    assert!(gateways(&["--base-port=65522"], &[])[1].is_empty());
    assert_eq!(gateways(&["--sqs-port=9092"], &[])[..2], [[9643, 9653], [9092, 9093]]);
    assert_eq!(gateways(&["--set=listen.a.address=127.0.0.1:2113"], &[])[4], [9647, 9657]);
}

#[test]
fn default_port_yields_to_any_configured_listener() {
    assert_eq!(gateways(&[], &[8081])[5], [9648, 9658]);
    for flag in [
        "--kafka-port=8080",
        "--set=listen.a.address=127.0.0.1:8081",
        "--set=node.sqs_listen=127.0.0.1:8081",
        "--set=node.client_listen=127.0.0.1:8081",
    ] {
        assert_eq!(gateways(&[flag], &[])[5], [9648, 9658], "{flag}");
    }
    assert_eq!(gateways(&["--set=node.registry_listen=127.0.0.1:8081"], &[])[5], [8081, 8082]);
    assert!(gateways(&[], &[8081, 9648])[5].is_empty());
    assert!(plan(&["--registry-port=8081"], &[8081]).is_err());
}

#[test]
fn error_names_the_unavailable_required_port() {
    for (flag, exit, expected) in [
        ("--base-port=1988", Exit::Address, "cannot listen on 127.0.0.1:2000: "),
        ("--amqp-port=1999", Exit::Address, "cannot listen on 127.0.0.1:2000: "),
        ("--base-port=65530", Exit::Usage, "port 65540 is out of range"),
        ("--sqs-port=9641", Exit::Usage, "port 9641 is assigned to two listeners"),
    ] {
        let failure = plan(&[flag], &[2000]).unwrap_err();
        assert_eq!(failure.status, exit.code());
        assert!(failure.to_string().starts_with(expected), "{failure}");
    }
}
