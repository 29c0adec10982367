//! Error messages of the rejections that any state machine may return: codes 1 to 99.

messages! {
    unsupported_command(version, supported, bytes) =
        "cannot decode a command of {bytes} bytes with version {version} (this release supports \
         version {supported}): run the same release on every node, and raise the feature level \
         only after all nodes are upgraded";
    wrong_shard(shard) =
        "shard {shard} does not handle this type of command: send it to the shard listed in the \
         catalog";
    invalid_argument(field, value, expected) =
        "{field} is {value}, expected {expected}";
    invalid_setting(name, value, min, max) =
        "setting {name} is {value}, expected {min} to {max}";
    unsupported_setting(name, value, offered) =
        "setting {name}={value} is not supported by this release: use {offered}";
}
