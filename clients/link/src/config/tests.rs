use super::*;

const PUSH: &str = "[push.a]\nqueue = 'in'\nsecret_files = ['secret']\n";
const URL: &str = "url = 'http://127.0.0.1:1/token'\nallow_http = true\nallow_private = true\n";
const KAFKA: &str = "[kafka.b.source]\nbootstrap = ['127.0.0.1:1']\n";

fn loaded(text: &str, only: Option<&str>) -> Result<usize, String> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("links.toml");
    std::fs::write(&path, text).unwrap();
    std::fs::write(directory.path().join("secret"), format!("whsec_{}\n", "A".repeat(32))).unwrap();
    let bootstrap = vec!["127.0.0.1:1".to_owned()];
    let security = Security::default().allow_plain_text(false);
    let links = load(&path, &Defaults { bootstrap, security }, only);
    links.map(|it| it.links.len()).map_err(|error| error.to_string())
}

#[tokio::test]
async fn a_link_can_be_selected_by_name() {
    let text = format!("\u{feff}{PUSH}{URL}{KAFKA}").replace('\n', "\r\n");
    assert_eq!((loaded(&text, None), loaded(&text, Some("b"))), (Ok(2), Ok(1)));
    assert!(loaded(&text, Some("c")).unwrap_err().ends_with("has no link c: use one of a, b"));
    assert!(loaded("", None).unwrap_err().contains("has no links"));
}

#[tokio::test]
async fn a_mistake_is_reported_with_its_line() {
    let (push, private) = (format!("{PUSH}{URL}"), format!("{PUSH}allow_private = true\n"));
    let topic = push.replace("queue = 'in'", "topic = 'in.*'");
    for (before, line, expected) in [
        (&*push, "concurency = 1", "unknown field `concurency`"),
        (&push, "concurrency = 0", "concurrency must be from 1 to 4096"),
        (&push, "concurrency = 'many'", "invalid type"),
        (&push, "timeout = '5'", "timeout must be a duration from 10ms to 1h"),
        (&push, "output_queue = 'in'", "the output is also the input"),
        (&topic, "output_topic = 'in.public'", "the output is also the input"),
        (&push, "output_bytes_max = 5", "needs an output"),
        (&push, "from = 'earliest'", "from needs topic"),
        (&push, "authorization_file = 'missing'", "failed to read"),
        (&push, "cluster.user = 'ann'", "user needs password_file"),
        (&push, "[kafka.a.source]", "another link is named a"),
        ("", "[kafka.'a b'.source]", "a link's name must have"),
        (PUSH, "url = 'https://127.0.0.1/token'", "set allow_private = true"),
        (&private, "url = 'http://127.0.0.1/token'", "set allow_http = true"),
        (&private, "url = 'https://ann:token@127.0.0.1'", "credentials belong in a file"),
        (&private, "url = 'file:///token'", "expected https://"),
        (KAFKA, "mechanism = 'PLAIN'", "mechanism needs user"),
        (KAFKA, "ca_file = 'secret'", "certificate"),
    ] {
        let error = loaded(&format!("{before}{line}\n"), None).unwrap_err();
        let at = format!("links.toml, line {}: ", before.lines().count() + 1);
        assert!(error.contains(&at) && error.contains(expected), "{line}: {error}");
        assert!(!error.contains("/token") && !error.contains("ann:"), "{error}");
    }
}

#[tokio::test]
async fn a_password_goes_to_another_machine_in_plain_text_only_if_the_file_allows_it() {
    let login = "user = 'ann'\npassword_file = 'secret'\n";
    let source = format!("[kafka.b.source]\nbootstrap = ['HOST:1']\n{login}mechanism = 'PLAIN'\n");
    let registry = format!("{KAFKA}[kafka.b.registry]\nurl = 'http://HOST:1'\n{login}");
    for (text, consent) in [(&source, "tls = false"), (&registry, "allow_http = true")] {
        assert_eq!(loaded(&text.replace("HOST", "[::1]"), None), Ok(1));
        let remote = text.replace("HOST", "remote.test");
        let error = loaded(&remote, None).unwrap_err();
        assert!(error.contains("unencrypted") && error.contains(consent), "{error}");
        assert_eq!(loaded(&format!("{remote}{consent}"), None), Ok(1));
    }
    let scram = source.replace("PLAIN", "SCRAM-SHA-512").replace("HOST", "remote.test");
    assert_eq!(loaded(&scram, None), Ok(1));
}
