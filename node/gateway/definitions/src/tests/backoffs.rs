//! Backoffs of which a definition names only some parameters.

use kontiki_broker::FeatureLevel;
use kontiki_broker::queues::Create;

use super::*;

const CONSTANT: &str = "backoff_base_ms = '1s', backoff_factor = 1, backoff_max_ms = 0";

fn file(settings: &str) -> Vec<String> {
    texts(&format!("[[queue]]\nname = 'q'\nsettings = {{ {settings} }}"))
}

/// Applies settings, and returns the resulting base, factor and maximum.
async fn applied(session: &Session, settings: &str) -> (i64, u32, i64) {
    converge(session, &file(settings), None).await;
    let backoff = session.queue_info("q").unwrap().settings.backoff;
    (backoff.base_ms, backoff.factor_milli, backoff.max_ms)
}

#[tokio::test(start_paused = true)]
async fn an_omitted_parameter_has_its_default() {
    let session = start().await;
    assert_eq!(applied(&session, "backoff_base_ms = '90s'").await, (90_000, 2_000, 60_000));
    assert_eq!(applied(&session, CONSTANT).await, (1_000, 1_000, 0));
    assert_eq!(applied(&session, "backoff_base_ms = '1s'").await, (1_000, 2_000, 60_000));
}

#[tokio::test(start_paused = true)]
async fn a_queue_of_an_earlier_level_keeps_what_its_base_implied() {
    let mut config = testing::start(&Disk::new(), 1_000_000);
    config.spec.features.newest = FeatureLevel::FLOOR;
    let session = TestNode::start(config).await.session();
    let create = async |settings: &[(&str, &str)]| {
        let settings = settings.iter().map(|it| (it.0.to_owned(), it.1.to_owned())).collect();
        let queue = "q".to_owned();
        let create = Create { queue, settings, validate_only: false, if_not_exists: true };
        session.create_queue(create).await.unwrap();
    };
    let base = ("backoff_base_ms", "1s");
    // Release 0.3.0 stored this for the base alone.
    create(&[base, ("backoff_factor", "0"), ("backoff_max_ms", "0")]).await;
    for same in ["backoff_base_ms = '1s'", CONSTANT] {
        assert!(converge(&session, &file(same), None).await.is_empty(), "{same}");
    }
    create(&[base]).await;
    create(&[base, ("backoff_factor", "1")]).await;
    assert_eq!(applied(&session, "backoff_base_ms = '2s'").await, (2_000, 0, 0));
    assert_eq!(applied(&session, "backoff_base_ms = 5, backoff_factor = 3").await, (5, 3_000, 0));
    assert_eq!(applied(&session, "").await, (100, 2_000, 60_000));

    let error = apply(&session, &file("backoff_base_ms = '90s'")[0], false, false).await;
    assert!(error.is_err_and(|it| it.detail.contains("above backoff_max_ms (60000)")));
}

#[tokio::test(start_paused = true)]
async fn a_factor_without_an_effect_is_refused() {
    const CAPPED: &str = "backoff_base_ms = '2m', backoff_factor = 2";
    const REASON: &str = "backoff_max_ms is 60000";
    let session = start().await;
    let error = apply(&session, &file(CAPPED)[0], false, false).await;
    assert!(error.is_err_and(|it| it.detail.contains(REASON)));

    let given = [("backoff_base_ms", "1m"), ("backoff_factor", "2")];
    let settings = given.iter().map(|it| (it.0.to_owned(), it.1.to_owned())).collect();
    let queue = "q".to_owned();
    let create = Create { queue, settings, validate_only: false, if_not_exists: false };
    let settings = create.settings.clone();
    assert!(session.create_queue(create).await.is_err_and(|it| it.detail.contains(REASON)));

    let growing = format!("{CAPPED}, backoff_max_ms = 0");
    assert_eq!(applied(&session, &growing).await, (120_000, 2_000, 0));
    let error = session.alter_queue("q", settings, vec!["backoff_max_ms".to_owned()], false).await;
    assert!(error.is_err_and(|it| it.detail.contains(REASON)));
}
