//! Tests of creating, rotating and repairing a directory key.

use super::*;

fn keys() -> KeyFile {
    Key::generate().into()
}

fn copies(dir: &Path) -> [Option<Vec<u8>>; 2] {
    FILES.map(|name| fs::read(dir.join(name)).ok())
}

#[test]
fn only_an_empty_directory_with_a_key_file_gets_a_key() {
    let (dir, keys) = (tempfile::tempdir().unwrap(), keys());
    assert_eq!(open(dir.path(), None, true).unwrap(), None);
    assert_eq!(open(dir.path(), Some(&keys), false).unwrap(), None);
    assert_eq!(copies(dir.path()), [None, None]);
    let created = open(dir.path(), Some(&keys), true).unwrap().unwrap();
    let before = copies(dir.path());
    assert_ne!(&created.key, keys.primary());
    assert_eq!(open(dir.path(), Some(&keys), true).unwrap(), Some(created));
    assert_eq!(copies(dir.path()), before);
}

#[test]
fn a_wrong_or_missing_key_changes_nothing_and_is_not_reported_as_corruption() {
    let (dir, right) = (tempfile::tempdir().unwrap(), keys());
    open(dir.path(), Some(&right), true).unwrap();
    fs::write(dir.path().join(FILES[0]), "damaged").unwrap();
    let before = copies(dir.path());
    for given in [None, Some(keys())] {
        let error = open(dir.path(), given.as_ref(), true).unwrap_err();
        assert!(matches!(error, Error::WrongKey { needed, .. } if needed == right.primary().id()));
    }
    assert_eq!(copies(dir.path()), before);
    fs::write(dir.path().join(FILES[1]), "").unwrap();
    assert!(matches!(open(dir.path(), Some(&right), true), Err(Error::Corrupt(_))));
}

#[test]
fn every_state_of_a_creation_or_rotation_is_completed_and_any_damage_to_one_copy_is_repaired() {
    let (dir, old, new) = (tempfile::tempdir().unwrap(), keys(), keys());
    let key = Key::generate();
    let intact = [&old, &new].map(|keys| encode(&key, keys.primary()));
    let mut others = vec![None, Some(intact[0].clone()), Some(intact[1].clone())];
    for at in (0..intact[0].len()).step_by(7) {
        let mut flipped = intact[0].clone();
        flipped[at] ^= 1;
        others.extend([Some(flipped), Some(intact[0][..at].to_vec())]);
    }
    let both = new.clone().chain(old);
    let expected = Some(DirectoryKey { key, master: new.primary().id() });
    for (number, other) in others.iter().enumerate() {
        for (first, second) in [(FILES[0], FILES[1]), (FILES[1], FILES[0])] {
            fs::write(dir.path().join(first), &intact[number % 2]).unwrap();
            fs::write(dir.path().join(format!("{second}.new")), "unfinished").unwrap();
            let _ = fs::remove_file(dir.path().join(second));
            other.iter().for_each(|other| fs::write(dir.path().join(second), other).unwrap());
            assert_eq!(open(dir.path(), Some(&both), false).unwrap(), expected);
            for name in FILES {
                assert_eq!(read_copy(dir.path(), name, Some(&new)).unwrap(), expected);
            }
        }
    }
}

#[test]
fn the_old_master_key_is_reported_if_a_rotation_cannot_be_written() {
    let (dir, old) = (tempfile::tempdir().unwrap(), keys());
    let before = open(dir.path(), Some(&old), true).unwrap();
    fs::create_dir(dir.path().join(format!("{}.new", FILES[0]))).unwrap();
    assert_eq!(open(dir.path(), Some(&keys().chain(old)), false).unwrap(), before);
}
