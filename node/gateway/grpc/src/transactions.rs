//! `kontiki.v1.Transactions`.
//!
//! * `unit`: commits and prepares units of work
//! * `admin`: decides, describes and lists transactions, and fetches stable offsets

mod admin;
mod unit;

use kontiki_proto::v1::transactions_server::Transactions;

use crate::call::calls;

calls! {
    impl Transactions {
        timed unit::commit(CommitUnitRequest) -> CommitUnitResponse;
        timed unit::prepare(PrepareUnitRequest) -> PrepareUnitResponse;
        timed admin::decide(DecideTransactionRequest) -> DecideTransactionResponse;
        timed admin::describe(DescribeTransactionRequest) -> DescribeTransactionResponse;
        timed admin::list(ListTransactionsRequest) -> ListTransactionsResponse;
        timed admin::fetch_offsets(FetchStableOffsetsRequest) -> FetchStableOffsetsResponse;
    }
}

#[cfg(test)]
mod tests;
