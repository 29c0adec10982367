//! The protocols that clients use.

/// The protocol that a client uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// The native gRPC API, `kontiki.v1`.
    Grpc,
    /// The Kafka protocol.
    Kafka,
    /// The web console.
    Http,
    /// The SQS and SNS APIs.
    Sqs,
    /// AMQP 0-9-1 and the RabbitMQ management API.
    Amqp,
    /// KurrentDB's gRPC API.
    Kurrent,
    /// The schema registry's REST API.
    Registry,
}

impl Protocol {
    pub(crate) const ALL: [Self; 7] =
        [Self::Grpc, Self::Kafka, Self::Http, Self::Sqs, Self::Amqp, Self::Kurrent, Self::Registry];

    /// Returns the protocol's name in metrics and logs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Grpc => "grpc",
            Self::Kafka => "kafka",
            Self::Http => "http",
            Self::Sqs => "sqs",
            Self::Amqp => "amqp",
            Self::Kurrent => "kurrentdb",
            Self::Registry => "registry",
        }
    }
}
