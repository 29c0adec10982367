//! The SQS and SNS actions.

use kontiki_broker::access::Right;

/// The AWS service that an action belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Service {
    Sqs,
    Sns,
}

macro_rules! actions {
    ($service:ident: $($action:ident $right:ident $has_result:literal,)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum $service { $($action,)* }

        impl $service {
            pub(crate) const ALL: &[Self] = &[$(Self::$action,)*];

            pub(crate) fn named(name: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|action| action.row().0 == name)
            }

            fn row(self) -> (&'static str, Right, bool) {
                match self {
                    $(Self::$action => (stringify!($action), Right::$right, $has_result),)*
                }
            }
        }
    };
}

// Columns: action, required permission on its queue or exchange, whether it returns a result.
actions! { Sqs:
    AddPermission Alter false,
    CancelMessageMoveTask Read true,
    ChangeMessageVisibility Read false,
    ChangeMessageVisibilityBatch Read true,
    CreateQueue Create true,
    DeleteMessage Read false,
    DeleteMessageBatch Read true,
    DeleteQueue Delete false,
    GetQueueAttributes Describe true,
    GetQueueUrl Describe true,
    ListDeadLetterSourceQueues Describe true,
    ListMessageMoveTasks Describe true,
    ListQueueTags Describe true,
    ListQueues Describe true,
    PurgeQueue Delete false,
    ReceiveMessage Read true,
    RemovePermission Alter false,
    SendMessage Write true,
    SendMessageBatch Write true,
    SetQueueAttributes Alter false,
    StartMessageMoveTask Read true,
    TagQueue Alter false,
    UntagQueue Alter false,
}

actions! { Sns:
    AddPermission Alter false,
    CreateTopic Create true,
    DeleteTopic Delete false,
    GetSubscriptionAttributes Describe true,
    GetTopicAttributes Describe true,
    ListSubscriptions Describe true,
    ListSubscriptionsByTopic Describe true,
    ListTagsForResource Describe true,
    ListTopics Describe true,
    Publish Write true,
    PublishBatch Write true,
    RemovePermission Alter false,
    SetSubscriptionAttributes Read false,
    SetTopicAttributes Alter false,
    Subscribe Read true,
    TagResource Alter true,
    Unsubscribe Read false,
    UntagResource Alter true,
}

impl Sqs {
    /// Returns the name under which access policies refer to this action. For example,
    /// `SendMessageBatch` is authorized as `SendMessage`.
    pub(crate) fn permission(self) -> &'static str {
        self.row().0.trim_end_matches("Batch")
    }
}

/// An SQS or SNS action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Sqs(Sqs),
    Sns(Sns),
    /// The only action of STS. Its responses and errors have the format of SNS.
    GetCallerIdentity,
}

impl Action {
    pub(crate) fn service(self) -> Service {
        match self {
            Self::Sqs(_) => Service::Sqs,
            Self::Sns(_) | Self::GetCallerIdentity => Service::Sns,
        }
    }

    pub(crate) fn name(self) -> &'static str {
        self.row().0
    }

    pub(crate) fn right(self) -> Right {
        self.row().1
    }

    /// Whether the action reads or changes only configuration, and no messages.
    pub(crate) fn is_configuration(self) -> bool {
        match self {
            Self::Sqs(Sqs::PurgeQueue) => false,
            Self::Sqs(_) => !matches!(self.right(), Right::Read | Right::Write),
            Self::Sns(_) | Self::GetCallerIdentity => self.right() != Right::Write,
        }
    }

    /// Whether the action's XML response has a result element.
    pub(crate) fn has_result(self) -> bool {
        self.row().2
    }

    fn row(self) -> (&'static str, Right, bool) {
        match self {
            Self::Sqs(action) => action.row(),
            Self::Sns(action) => action.row(),
            Self::GetCallerIdentity => ("GetCallerIdentity", Right::Describe, true),
        }
    }
}
