//! The gateway for clients of SQS and SNS.
