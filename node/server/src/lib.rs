//! Starts and stops a node.
