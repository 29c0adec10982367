//! Post-processing of tonic's output, shared by the generators of this and other gRPC APIs.

/// Rewrites server traits so that they are implemented without `#[async_trait]`. That attribute
/// adds where-clauses to each method, which disable the compiler's cache of `Send` proofs: type
/// checking an implementation then takes several times as long.
#[must_use]
pub fn without_async_trait(code: &str) -> String {
    let code = code.replace("    #[async_trait]\n", "");
    // Only the methods of traits have this indentation and no `pub`.
    let mut parts = code.split("\n        async fn ");
    let mut output = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (signature, rest) = part.split_once(';').expect("a trait method has no body");
        let signature = signature.replacen(" -> ", " -> impl Future<Output = ", 1);
        output += &format!("\n        fn {signature}> + std::marker::Send;{rest}");
    }
    output
}
