//! Deploys generated files, reverts them and deploys them again.

use super::*;

const SEEDS: u64 = 6;
const DEPLOYMENTS: usize = 5;

/// The alternatives for each part of a file. Any combination is valid.
const PARTS: &[&[&str]] = &[
    &["", "settings.retention_ms = '1d'", "settings.cleanup_policy = 'compact'"],
    &[
        "",
        "[[queue]]; name = 'work'",
        "[[queue]]; name = 'work'; settings = { attempts_max = 3, dead_letter = 'jobs' }",
        "[[queue]]; name = 'work'
         arguments = { x-max-length = 5, x-single-active-consumer = true }",
        "[[queue]]; name = 'work'; arguments = { x-message-ttl = 9 }; settings.lease_ms = '1min'",
    ],
    &[
        "",
        "[[feed]]; name = 'f'; pattern = 'orders'; queue = 'jobs'",
        "[[feed]]; name = 'f'; pattern = 'orders'; queue = 'jobs'; filter = 'body.total > 1'",
        "[[feed]]; name = 'f'; pattern = 'other'; queue = 'jobs'; streams.prefixes = ['a']",
    ],
    &[
        "",
        "[[binding]]; exchange = 'amq.topic'; queue = 'jobs'; key = 'a.*'",
        "[[exchange]]; name = 'in'; kind = 'topic'; [[binding]]; exchange = 'in'; queue = 'jobs'",
        "[[exchange]]; name = 'in'; kind = 'topic'; alternate = 'amq.fanout'
         [[binding]]; exchange = 'in'; queue = 'jobs'; key = '#'; filter = 'body.late'",
    ],
    &[
        "",
        "[[role]]; name = 'r'; [[rule]]; who = 'role:r'; allow = ['read']; kind = 'any'
         name = '*'",
        "[[role]]; name = 'r'; [[rule]]; who = 'role:r'; allow = ['all']; kind = 'any'; name = '*'",
        "[[rule]]; who = 'ann'; deny = ['write']; kind = 'topic'; name = 'orders'",
    ],
    &[
        "",
        "[[parameter]]; kind = 'vhost'; vhost = 'a'; value = '{}'; [[queue]]; name = 'vhost:a:q'",
        r#"[[parameter]]; kind = 'policy'; vhost = '/'; name = 'p'
           value = '{"pattern": "^x", "definition": {"max-length": 5}}'"#,
    ],
];
/// Another team's objects, whose names overlap with those of the generated files.
const OTHER: &str = "queue = [{ name = 'work.audit' }]
    rule = [{ who = 'eve', deny = ['read'], kind = 'topic', name = 'orders' }]";

/// Returns a number below `count`, from a linear congruential generator.
pub(super) fn draw(state: &mut u64, count: usize) -> usize {
    *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
    usize::try_from(*state >> 33).unwrap() % count
}

fn generate(state: &mut u64) -> String {
    let mut lines = vec!["[[queue]]; name = 'jobs'; [[topic]]; name = 'orders'".to_owned()];
    lines.extend(PARTS.iter().map(|part| part[draw(state, part.len())].to_owned()));
    let versions = draw(state, 4);
    for version in 1..=versions {
        let field = |n| json!({ "name": format!("f{n}"), "type": "int", "default": 0 });
        let fields: Value = (0..version).map(field).collect();
        let text = json!({ "type": "record", "name": "R", "fields": fields });
        lines.push(format!(
            "[[schema]]; subject = 's'; version = {version}; label = '{version}.0'
             format = 'avro'; text = '{text}'"
        ));
    }
    if versions > 1 {
        lines.push("[[converter]]; subject = 's'; from = '1.0'; to = '2.0'; patch = '[]'".into());
        lines.push("[[subject]]; name = 's'; compatibility = 'FULL'".into());
    }
    lines.join("\n").replace("; ", "\n")
}

/// Applies a file with pruning, and returns the cluster's export.
async fn deploy(session: &Session, file: &str) -> Vec<String> {
    converge(session, &owned("shop", file), Some(&Scope::default())).await;
    exported(session).await
}

#[tokio::test(start_paused = true)]
async fn a_file_gives_the_same_cluster_whatever_was_deployed_before() {
    for seed in 0..SEEDS {
        let (session, mut state) = (start().await, seed);
        converge(&session, &owned("audit", OTHER), None).await;
        let others = exported(&session).await;
        let mut old = generate(&mut state);
        let mut before = deploy(&session, &old).await;
        for _ in 0..DEPLOYMENTS {
            let new = generate(&mut state);
            let context = format!("seed {seed}:\n{old}\n\nthen:\n{new}");
            let after = deploy(&session, &new).await;
            assert_eq!(after.len(), texts(&new).len() + others.len(), "{context}");
            assert_eq!(deploy(&session, &old).await, before, "{context}");
            assert_eq!(deploy(&session, &new).await, after, "{context}");
            (old, before) = (new, after);
        }
        assert_eq!(deploy(&session, "").await, others, "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_version_cannot_get_another_schema() {
    let session = start().await;
    let file = "schema = [{ subject = 's', version = 1, format = 'avro', text = '\"int\"' }]";
    deploy(&session, file).await;
    deploy(&session, "").await;
    let other = texts(&file.replace("int", "long"));
    assert!(refusal(&session, &other, None).await.contains("add this one as version 2"));
}
