//! Texts of the rejections that any state machine may return: codes 1 to 99.

messages! {
    unsupported_command(version, supported, bytes) =
        "a command of {bytes} bytes in version {version} is not understood (this release \
         understands version {supported}): run the same release on every node, and raise the \
         feature level only when all of them are upgraded";
    wrong_shard(shard) =
        "shard {shard} does not take this command: ask the one that the catalog names";
    invalid_argument(field, value, expected) =
        "{field} is {value}, expected {expected}: correct it and ask again";
    invalid_setting(name, value, min, max) =
        "setting {name} is {value}, expected {min} to {max}: choose a value in this range";
    unsupported_setting(name, value, offered) =
        "setting {name}={value} is not offered by this release: use {offered}";
}
