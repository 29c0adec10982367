//! The HTTP API that RabbitMQ's tools use.
