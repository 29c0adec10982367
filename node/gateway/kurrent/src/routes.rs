//! The gRPC services of a KurrentDB listener.

// Completed in the next commit. Persistent subscriptions are registered as
// `PersistentSubscriptionsServer::new(persistent::Service::new(gateway: Arc<Gateway>))`, with the
// server from `wire::persistent::persistent_subscriptions_server`, behind authentication
// (`authentication::session(&request)`), memory accounting and the message size limit.
// After a change in `proto/`, run `/tmp/h35/kurrent-gen YOUR_CLONE`.
