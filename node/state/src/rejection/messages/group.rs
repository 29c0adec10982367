//! Error messages of consumer group rejections.

messages! {
    permanent_groups_limit(limit) =
        "the offsets were not stored, because the group's shard has reached its limit of {limit} \
         groups that never expire (broker.groups.permanent_max): delete unused groups with \
         `kontiki group delete`, or raise the limit";
}
