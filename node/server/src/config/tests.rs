//! Tests of setting precedence, error messages, and the printed configuration.

use std::path::Path;

use super::descriptions::SECTIONS;
use super::*;

fn file(text: &str) -> Result<Layer, ConfigError> {
    Layer::text(Path::new("/etc/kontiki.toml"), text)
}

fn variables(pairs: &[(&str, &str)]) -> Result<Vec<Layer>, ConfigError> {
    Layer::environment(pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())))
}

fn message<T: std::fmt::Debug>(result: Result<T, ConfigError>) -> String {
    result.expect_err("the configuration is invalid").to_string()
}

#[test]
fn the_defaults_are_valid() {
    let config = load(&[]).expect("the defaults are valid");
    assert_eq!(config, Config::default());
    assert_eq!(config.node.client_listen, "127.0.0.1:9640");
}

#[test]
fn flags_override_the_environment_which_overrides_the_file() {
    let text = "[raft]\nheartbeat_ms = 61\ntail_bytes_max = 2097152\nappend_window = 7\n";
    let mut layers = vec![file(text).unwrap()];
    layers.extend(
        variables(&[
            ("KONTIKI_RAFT__HEARTBEAT_MS", "62"),
            ("KONTIKI_RAFT__APPEND_WINDOW", "8"),
            ("KONTIKI_BIN", "/nowhere"),
            ("HOME", "/root"),
        ])
        .unwrap(),
    );
    layers.push(Layer::setting("--set", "raft.append_window", "9").unwrap());
    let raft = load(&layers).unwrap().raft;
    assert_eq!((raft.heartbeat_ms, raft.tail_bytes_max, raft.append_window), (62, 2_097_152, 9));
    let default = kontiki_raft::Options::default();
    assert_eq!(raft.entry_bytes_max, default.entry_bytes_max, "unset settings keep their defaults");
}

#[test]
fn setting_one_key_keeps_the_other_defaults_of_its_section() {
    let config = load(&[file("[server.peer]\nconnections_max = 5\n").unwrap()]).unwrap();
    let default = ServerOptions::default();
    assert_eq!(config.server.peer.connections_max, 5);
    assert_eq!(config.server.peer.keepalive_ms, default.peer.keepalive_ms);
    assert_eq!(config.server.client, default.client);
}

#[test]
fn invalid_settings_are_rejected_with_key_and_source() {
    let text = message(file("[raft]\nheartbeet_ms = 60\n"));
    assert!(text.contains("/etc/kontiki.toml"), "{text}");
    assert!(text.contains("heartbeet_ms") && text.contains("line 2"), "{text}");

    let text = message(file("[rafts]\n"));
    assert!(text.contains("rafts") && text.contains("expected one of"), "{text}");

    let text = message(variables(&[("KONTIKI_RAFT__HEARTBEET_MS", "60")]));
    assert!(text.starts_with("KONTIKI_RAFT__HEARTBEET_MS: "), "{text}");
    assert!(text.contains("unknown field `heartbeet_ms`"), "{text}");

    let text = message(variables(&[("KONTIKI_RAFT__HEARTBEAT_MS", "soon")]));
    assert!(text.contains("raft.heartbeat_ms: ") && text.contains("\"soon\""), "{text}");

    let text = message(Layer::setting("--set", "raft", "60"));
    assert!(text.starts_with("--set: raft: invalid type"), "{text}");
}

#[test]
fn times_and_sizes_may_have_units() {
    let text = "[raft]\nheartbeat_ms = \"0.1s\"\n[server]\nstop_timeout_ms = \"1min\"\n\
                [segments]\nsegment_bytes = \"32MiB\"\n[node.labels]\nold_ms = \"30s\"\n";
    let variable = variables(&[("KONTIKI_SERVER__PEER__KEEPALIVE_MS", "5s")]).unwrap();
    let config = load(&[vec![file(text).unwrap()], variable].concat()).unwrap();
    assert_eq!((config.raft.heartbeat_ms, config.server.stop_timeout_ms), (100, 60_000));
    assert_eq!(config.segments.segment_bytes, 32 << 20);
    assert_eq!(config.server.peer.keepalive_ms, 5_000);
    assert_eq!(config.node.labels["old_ms"], "30s", "label values are not parsed as durations");

    let text = message(file("[raft]\nheartbeat_ms = \"100ms\"\nappend_window = \"7s\"\n"));
    assert!(text.contains("line 3") && text.contains("\"7s\""), "{text}");
    let text = message(variables(&[("KONTIKI_RAFT__HEARTBEAT_MS", "5M")]));
    assert!(text.ends_with("such as 500ms, 30s, 5min, 12h, 7d"), "{text}");
}

#[test]
fn files_with_a_bom_crlf_or_utf16_are_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("kontiki.toml");
    let text = "\u{feff}[node]\r\nrack = \"Süd\"\r\n";
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.as_bytes(), &utf16] {
        std::fs::write(&path, bytes).unwrap();
        let config = load(&[Layer::file(&path).unwrap()]).unwrap();
        assert_eq!(config.node.rack.as_deref(), Some("Süd"));
    }
    std::fs::write(&path, b"[node]\nrack = \"S\xfcd\"\n").unwrap();
    let text = message(Layer::file(&path));
    assert!(text.ends_with("is invalid: line 2 is not UTF-8: save it as UTF-8"), "{text}");
}

#[test]
fn validation_errors_name_the_source_of_the_value() {
    let mut layers = vec![file("[raft]\nheartbeat_ms = 3\n").unwrap()];
    let text = message(load(&layers));
    assert_eq!(text, "raft.heartbeat_ms = 3: must be at least 10 (from /etc/kontiki.toml)");

    layers = variables(&[("KONTIKI_SERVER__PEER__STREAMS_MAX", "0")]).unwrap();
    let text = message(load(&layers));
    assert_eq!(
        text,
        "server.peer.streams_max = 0: must be 1 or more (from KONTIKI_SERVER__PEER__STREAMS_MAX)"
    );

    let text = message(load(&[file("[cluster]\nshards = 0\n").unwrap()]));
    assert_eq!(text, "cluster.shards = 0: must be 1 to 4096 (from /etc/kontiki.toml)");

    let text = message(load(&[file("[telemetry]\nlog_filter = \"=!\"\n").unwrap()]));
    assert!(text.starts_with("telemetry.log_filter = \"=!\": "), "{text}");
    let text = message(load(&[file("[telemetry]\nlog_filter = \"verbose\"\n").unwrap()]));
    assert!(text.starts_with("telemetry.log_filter = \"verbose\": "), "{text}");
}

#[test]
fn text_needs_no_quotes_in_a_variable() {
    let layers = variables(&[
        ("KONTIKI_NODE__RACK", "12"),
        ("KONTIKI_NODE__JOIN", "a:1,b:2"),
        ("KONTIKI_NODE__LABELS", "{ tier = \"fast\" }"),
    ]);
    let node = load(&layers.unwrap()).unwrap().node;
    assert_eq!(node.rack.as_deref(), Some("12"));
    assert_eq!(node.join, ["a:1", "b:2"]);
    assert_eq!(node.labels["tier"], "fast");
}

#[test]
fn members_are_a_table_or_text_and_replaced_as_a_whole() {
    let table = file("[node.initial_members]\n1 = \"a:1\"\n3 = \"c:3\"\n").unwrap();
    let members = load(std::slice::from_ref(&table)).unwrap().node.initial_members;
    assert_eq!(members.to_string(), "1=a:1,3=c:3");
    let flag = Layer::setting("--initial-members", "node.initial_members", "2=b:2").unwrap();
    let members = load(&[table, flag]).unwrap().node.initial_members;
    assert_eq!(members.to_string(), "2=b:2");
    for (text, word) in [
        ("1=a:1,1=b:2", "twice"),
        ("1=a:1,2=a:1", "two nodes"),
        ("0=a:1", "start at 1"),
        ("1=a", "host:port"),
        ("a:1", "1=host:port"),
    ] {
        let flag = Layer::setting("--initial-members", "node.initial_members", text);
        let error_text = message(flag);
        assert!(error_text.contains(word), "{text}: {error_text}");
    }
}

#[test]
fn advertised_addresses_must_be_routable() {
    let mut node = NodeOptions { id: 1, ..NodeOptions::default() };
    assert_eq!(node.validate_server(), Ok(()));
    assert_eq!(
        (node.peer_address(), node.client_address()),
        ("127.0.0.1:9641".to_owned(), "127.0.0.1:9640".to_owned())
    );
    node.peer_listen = "0.0.0.0:9641".to_owned();
    node.client_listen = "0.0.0.0:9640".to_owned();
    let (key, reason) = node.validate_server().expect_err("0.0.0.0 cannot be advertised");
    assert_eq!(key, "peer_advertise");
    assert!(reason.contains("0.0.0.0:9641"), "{reason}");
    node.initial_members = "1=one:9641,2=two:9641".parse().unwrap();
    assert_eq!(node.validate_server(), Ok(()));
    assert_eq!(
        (node.peer_address(), node.client_address()),
        ("one:9641".to_owned(), "one:9640".to_owned())
    );
    node.id = 0;
    assert_eq!(node.validate_server().expect_err("a node id is required").0, "id");
    node.http_listen = "9642".to_owned();
    assert_eq!(node.validate().expect_err("the host is missing").0, "http_listen");
}

#[test]
fn listeners_have_names_and_addresses_of_their_own() {
    let text = "[node]\nid = 1\npeer_listen = \"one:9641\"\n\
                [listen.outside]\naddress = \"0.0.0.0:9650\"\n";
    let config = load(&[file(text).unwrap()]).unwrap();
    let outside = &config.listen["outside"];
    assert_eq!(outside.advertised(&config.node), "one:9650");
    let variable = variables(&[("KONTIKI_LISTEN__OUTSIDE__ADVERTISE", "example.com:1")]).unwrap();
    let config = load(&[vec![file(text).unwrap()], variable].concat()).unwrap();
    assert_eq!(config.listen["outside"].advertised(&config.node), "example.com:1");
    let printed = to_toml(&config);
    assert_eq!(load(&[file(&printed).expect(&printed)]).unwrap(), config, "{printed}");

    for (text, error_text) in [
        ("[listen.a]\n", "listen.a.address is not set: set it to the address to listen on"),
        ("[listen.peer]\naddress = \"a:1\"\n", "listen.peer uses a name reserved for"),
        ("[listen.\"a b\"]\naddress = \"a:1\"\n", "listen.a b has an invalid listener name"),
        ("[listen.a]\naddress = \"a\"\n", "listen.a.address = \"a\": must be host:port"),
        (
            "[node]\nid = 1\npeer_listen = \"0.0.0.0:1\"\n[listen.a]\naddress = \"0.0.0.0:2\"\n",
            "listen.a.advertise is not set, and clients cannot connect to 0.0.0.0:2",
        ),
    ] {
        let text = message(load(&[file(text).unwrap()]));
        assert!(text.starts_with(error_text), "{text}");
    }
    let text = message(file("[listen.a]\nprotocol = \"smtp\"\n"));
    assert!(text.contains("unknown variant `smtp`, expected one of `grpc`"), "{text}");
}

#[test]
fn the_printed_configuration_is_complete_documented_and_loadable() {
    let mut config = Config::default();
    config.node.initial_members = "1=a:1,2=b:2".parse().unwrap();
    config.node.labels.insert("tier".to_owned(), "fast".to_owned());
    let text = to_toml(&config);
    let read = load(&[file(&text).expect(&text)]).unwrap();
    assert_eq!(read, config, "{text}");

    let table = toml::Table::try_from(&config).unwrap();
    let mut found = 0;
    each_setting("", &table, &mut |section, name| {
        let known = SECTIONS.iter().find(|known| known.name == section);
        let known = known.unwrap_or_else(|| panic!("[{section}] is not in SECTIONS"));
        let is_described =
            known.settings.iter().any(|it| it.name == name && !it.description.is_empty());
        assert!(is_described, "{section}.{name} has no description");
        found += 1;
    });
    assert!(found > 80, "{found} settings");
    for line in ["otlp_sampling_ratio = 0.01", "otlp_timeout_ms = 5000", "otlp_queue_max = 4096"] {
        assert!(text.lines().any(|printed| printed == line), "{line}");
    }
    assert!(text.contains("\n# rack =\n"), "unset settings are printed too: {text}");
    for placeholder in ["{min}", "{max}", "{default}"] {
        assert!(!text.contains(placeholder), "a setting has no value for {placeholder}: {text}");
    }
    assert!(text.contains(" of one call. 4 KiB ..= 1 MiB; default 16 KiB.\n"), "{text}");
    assert!(text.contains(" per connection. 1 ..= 65,535; default 2,047.\n"), "{text}");
}

#[test]
fn every_declared_range_is_checked() {
    for section in SECTIONS {
        for setting in section.settings {
            let Some(range) = &setting.range else { continue };
            let outside = range.start().checked_sub(1).unwrap_or(range.end().saturating_add(1));
            // TOML has no larger integers.
            let Ok(outside) = i64::try_from(outside) else { continue };
            let key = format!("{}.{}", section.name, setting.name);
            let layer = Layer::setting("--set", &key, &outside.to_string()).unwrap();
            let text = load(&[layer]).expect_err(&key).to_string();
            assert!(text.starts_with(&format!("{key} ")), "{text}");
        }
    }
}

#[test]
fn further_issuers_are_validated_and_printed() {
    let valid = "[access.issuers.pods]\nissuer = 'https://k8s'\naudience = 'kontiki'\n";
    let config = load(&[file(valid).unwrap()]).unwrap();
    assert_eq!(load(&[file(&to_toml(&config)).unwrap()]).unwrap(), config);
    for (text, reason) in [
        (valid.replace("pods", "role"), "a name"),
        (valid.replace("https", "http"), "an https URL"),
        (valid.replace("audience", "name_claim"), "an audience"),
        (format!("{valid}jwks_file = 'a'\njwks_uri = 'https://b'"), "not both"),
        (format!("access.token_issuer = 'https://k8s'\n{valid}"), "no other section"),
    ] {
        let error = load(&[file(&text).unwrap()]).unwrap_err().to_string();
        assert!(error.starts_with("access.issuers.") && error.contains(reason), "{error}");
    }
}

#[test]
fn an_audience_is_a_string_or_a_list_in_every_source() {
    let issuer = file("[access.issuers.pods]\nissuer = 'https://k8s'\n").unwrap();
    for (bare, value) in [("api://a", "\"api://a\""), ("12", "\"12\""), ("", "[\"a\", \"b\"]")] {
        let text = format!("[access]\ntoken_audience = {value}\nissuers.pods.audience = {value}");
        let config = load(&[issuer.clone(), file(&text).unwrap()]).unwrap();
        let bare = if bare.is_empty() { value } else { bare };
        let mut layers = variables(&[("KONTIKI_ACCESS__TOKEN_AUDIENCE", bare)]).unwrap();
        layers.push(Layer::setting("--set", "access.issuers.pods.audience", bare).unwrap());
        layers.push(issuer.clone());
        assert_eq!(load(&layers).unwrap(), config, "{value}");
        assert_eq!(load(&[file(&to_toml(&masked(&config))).unwrap()]).unwrap(), config);
    }
}

#[test]
fn deleted_settings_are_refused_with_their_upgrade_step() {
    for (key, step) in [
        ("access.certificate_administrators", "in the same restart"),
        ("access.token_split_roles", "in the same restart"),
        ("access.issuers.pods.split_roles", "in the same restart"),
        ("amqp.linger_ms", "delete the line, which is also safe before the upgrade"),
    ] {
        let variable = format!("KONTIKI_{}", key.replace('.', "__").to_uppercase());
        for (text, origin) in [
            (message(file(&format!("{key} = false"))), "/etc/kontiki.toml"),
            (message(variables(&[(&variable, "true")])), &variable),
            (message(Layer::setting("--set", key, "false")), "--set"),
        ] {
            assert!(text.starts_with(key) && text.contains(step), "{text}");
            assert!(text.ends_with(&format!("(from {origin})")), "{text}");
        }
    }
}

#[test]
fn secrets_are_neither_printed_nor_quoted_in_errors() {
    let text = "telemetry.otlp_endpoint = 'http://ops:tiger@host:4317'\n\
                access.token_proxy = 'ops:tiger@proxy:3128'\n\
                [access.issuers.pods]\nissuer = 'https://k8s'\naudience = 'kontiki'\n\
                jwks_uri = 'https://k8s/keys?key=tiger'\n";
    let printed = to_toml(&masked(&load(&[file(text).unwrap()]).unwrap()));
    assert!(printed.contains("\"http://ops:***@host:4317/\""), "{printed}");
    for output in [
        printed,
        message(file("console.oidc_client_secret = 'tiger'")),
        message(file("access.token_proxy = http://ops:tiger@proxy")),
        message(variables(&[("KONTIKI_ACCESS__PEER_SECRET", "tiger")])),
        message(load(&[file("telemetry.otlp_endpoint = 'ops:tiger@host:4317'").unwrap()])),
    ] {
        assert!(!output.contains("tiger"), "{output}");
    }
}

fn each_setting(section: &str, table: &toml::Table, visit: &mut dyn FnMut(&str, &str)) {
    for (name, value) in table {
        let path = if section.is_empty() { name.clone() } else { format!("{section}.{name}") };
        match value.as_table() {
            // Only `[node]` has settings that are tables.
            Some(table) if section != "node" => each_setting(&path, table, visit),
            Some(_) | None => visit(section, name),
        }
    }
}

#[test]
fn raft_must_detect_a_full_disk_before_storage_does() {
    let layers = vec![file("[raft]\nfree_bytes_append_min = 1000000\n").unwrap()];
    let text =
        load(&layers).expect_err("storage would fail before Raft rejects writes").to_string();
    assert!(text.starts_with("raft.free_bytes_append_min = 1000000: must be at least "), "{text}");
}

#[test]
fn followers_that_serve_consumers_get_entries_sooner() {
    let delays = |fetch_from_followers| {
        let mut config = Config::default();
        config.kafka.fetch_from_followers = fetch_from_followers;
        let raft = config.raft_options();
        (raft.replication_gather_ms, raft.commit_gather_ms)
    };
    assert_eq!([false, true].map(delays), [(40, 150), (4, 20)]);
}
