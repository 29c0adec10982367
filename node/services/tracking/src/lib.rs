//! Finds a message by its id and reports its history.
