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

/// Rewrites the unary methods of clients and servers to use [`crate::unary`], whose path in the
/// generated code is `unary`. Signatures do not change.
#[must_use]
pub fn with_shared_transport(code: &str, unary: &str) -> String {
    let code = rewrite(code, "\npub mod ", "\n}", |module| {
        if module.contains("self.inner.unary(") {
            Some(client(module, unary))
        } else {
            module.contains("grpc.unary(").then(|| server(module, unary))
        }
    });
    assert!(!code.contains(".unary("), "tonic's output has changed: a unary method remains");
    code
}

fn client(module: &str, unary: &str) -> String {
    let mut methods = String::new();
    let module = rewrite(module, "\n        pub async fn ", "\n        }\n", |function| {
        function.contains("self.inner.unary(").then(|| {
            let name = between(function, "", "(");
            let path = between(function, "from_static(", ")");
            let [request, response] = ["IntoRequest<", "tonic::Response<"]
                .map(|start| between(function, start, ">").replacen("super", "super::super", 1));
            methods += &format!(
                "
        pub const {name}: Method<{request}, {response}> =
            Method::new({path});"
            );
            let (signature, _) = function.split_once('{').expect("a function has a body");
            format!(
                "{signature}{{
            let request = methods::{name}.request(request.into_request());
            {unary}::typed_response({unary}::send(&mut self.inner, request).await)"
            )
        })
    });
    format!(
        "{module}
    #[doc(hidden)]
    #[allow(non_upper_case_globals)]
    pub mod methods {{
        use {unary}::Method;{methods}
    }}"
    )
}

fn server(module: &str, unary: &str) -> String {
    let module = rewrite(module, "\" => {\n", "\n                }\n", |arm| {
        arm.contains("grpc.unary(").then(|| {
            let request = between(arm, "UnaryService<", ">");
            let handler = between(arm, "<T as ", "(");
            format!(
                "                    server.serve(req, decode::<{request}>, |inner, request| {{
                        Box::pin(async move {{
                            let call = <T as {handler}(&inner, typed_request(request));
                            erased_response(call.await)
                        }})
                    }})"
            )
        })
    });
    let dispatch = "match req.uri().path() {";
    let prelude = format!(
        "use {unary}::{{decode, erased_response, typed_request}};
            let server = {unary}::Server {{
                inner: &self.inner,
                accept_compression_encodings: self.accept_compression_encodings,
                send_compression_encodings: self.send_compression_encodings,
                max_decoding_message_size: self.max_decoding_message_size,
                max_encoding_message_size: self.max_encoding_message_size,
            }};
            {dispatch}"
    );
    module.replace(dispatch, &prelude)
}

/// Replaces each text between `start` and the next `end` for which `edit` returns a new one.
fn rewrite(
    mut code: &str,
    start: &str,
    end: &str,
    mut edit: impl FnMut(&str) -> Option<String>,
) -> String {
    let mut output = String::new();
    while let Some((before, rest)) = code.split_once(start) {
        let (item, rest) = rest.split_at(rest.find(end).expect("the item ends"));
        output.extend([before, start, edit(item).as_deref().unwrap_or(item)]);
        code = rest;
    }
    output + code
}

/// Returns the name or argument between `start` and the next `end`, even if it has its own line.
fn between<'a>(code: &'a str, start: &str, end: &str) -> &'a str {
    let found = code.split_once(start).and_then(|(_, rest)| rest.split_once(end));
    let (text, _) = found.unwrap_or_else(|| panic!("no `{start}` in tonic's output: {code}"));
    text.trim().trim_end_matches(',')
}
