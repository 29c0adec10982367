//! The SQS and SNS actions.

use kontiki_state::catalog::access::Right;

/// The AWS service that an action belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Service {
    /// Queues.
    Sqs,
    /// Topics.
    Sns,
}

macro_rules! actions {
    ($service:ident: $($action:ident $right:ident $has_result:literal,)*) => {
        /// An action of one service.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum $service { $(#[doc = stringify!($action)] $action,)* }

        impl $service {
            pub(super) const ALL: &[Self] = &[$(Self::$action,)*];

            /// Returns the action with this name.
            pub fn named(name: &str) -> Option<Self> {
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
    pub fn permission(self) -> &'static str {
        self.row().0.trim_end_matches("Batch")
    }
}

/// An SQS or SNS action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// An action of SQS.
    Sqs(Sqs),
    /// An action of SNS.
    Sns(Sns),
    /// The only action of STS. Its responses and errors have the format of SNS.
    GetCallerIdentity,
}

impl Action {
    /// Returns the service whose format the response has.
    pub fn service(self) -> Service {
        match self {
            Self::Sqs(_) => Service::Sqs,
            Self::Sns(_) | Self::GetCallerIdentity => Service::Sns,
        }
    }

    /// Returns the name in requests.
    pub fn name(self) -> &'static str {
        self.row().0
    }

    /// Returns the permission that the action needs on its queue or exchange.
    pub fn right(self) -> Right {
        self.row().1
    }

    /// Whether the action reads or changes only configuration, and no messages.
    pub fn is_configuration(self) -> bool {
        match self {
            Self::Sqs(Sqs::PurgeQueue) => false,
            Self::Sqs(_) => !matches!(self.right(), Right::Read | Right::Write),
            Self::Sns(_) | Self::GetCallerIdentity => self.right() != Right::Write,
        }
    }

    /// Whether the action's XML response has a result element.
    pub fn has_result(self) -> bool {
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
