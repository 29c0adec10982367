//! Keys of transactions, their parts, transactional ids and idempotency keys.
