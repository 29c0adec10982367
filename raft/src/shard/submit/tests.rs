//! Tests of the order of commands.

use futures_util::FutureExt as _;

use super::*;

#[tokio::test]
async fn no_command_overtakes_a_refused_one_of_its_sequence() {
    let options = crate::Options::default();
    let submitter = Submitter::new(ShardId(1), Admission::new(NodeId(1), &options), &options);
    let progress = Progress::new(ShardId(1));
    progress.role.send_modify(|role| role.leads = true);
    let submit = |it: &mut Sequence| submitter.submit(&progress, Bytes::new(), Vec::new(), it);
    let mut sequence = Sequence::default();

    let proposed = submit(&mut sequence);
    let (_, entry) = submitter.take().unwrap();
    let queued = submit(&mut sequence);
    entry.complete(Err(openraft::errors::ForwardToLeader::empty().into()));
    let later = submit(&mut sequence);
    for pending in [proposed, queued, later] {
        assert!(matches!(pending.now_or_never(), Some(Err(ProposeError::NotLeader { .. }))));
    }
    let _retry = submit(&mut Sequence::default());
    assert_eq!(submitter.take().unwrap().0.len(), 1);
}
