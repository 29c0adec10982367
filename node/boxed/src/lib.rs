//! An attribute that compiles an async function once, in its own crate.
//!
//! `async-recursion` makes the same change, but does not support `self: &Arc<Self>` or `'_`.

use proc_macro::TokenStream;
use quote::quote;
use syn::visit_mut::{self, VisitMut};
use syn::{
    Ident, ItemFn, Lifetime, PatIdent, Receiver, ReturnType, TypeReference, parse_macro_input,
    parse_quote,
};

/// Makes an `async fn` return a boxed `dyn Future`, at the cost of one allocation per call.
///
/// The body of a plain `async fn`, and everything that it awaits, is compiled again in each crate
/// that awaits it; `Box::pin` in the caller does not prevent that. Use this attribute on
/// non-generic functions that other crates call, unless they run for each message.
///
/// ```
/// use std::{pin::Pin, str::Chars, sync::Arc};
///
/// #[kontiki_boxed::boxed]
/// async fn length(first: &str, rest: Chars<'_>, _guard: Arc<()>) -> usize {
///     first.len() + rest.count()
/// }
///
/// let guard = Arc::new(());
/// let call: Pin<Box<dyn Future<Output = _> + Send>> = length("a", "bc".chars(), guard.clone());
/// assert_eq!(Arc::strong_count(&guard), 2, "the future owns all arguments");
/// ```
#[proc_macro_attribute]
pub fn boxed(_: TokenStream, function: TokenStream) -> TokenStream {
    let ItemFn { attrs, vis, mut sig, block } = parse_macro_input!(function);
    let output = match &sig.output {
        ReturnType::Default => quote!(()),
        ReturnType::Type(_, output) => quote!(#output),
    };
    sig.asyncness = None;
    sig.generics.params.insert(0, parse_quote!('future));
    let future = quote!(dyn std::future::Future<Output = #output> + std::marker::Send + 'future);
    sig.output = parse_quote!(-> std::pin::Pin<Box<#future>>);
    let mut arguments = Arguments::default();
    arguments.visit_signature_mut(&mut sig);
    // An async block would capture only the fields that it uses, and so drop guards too early.
    let names = arguments.names;
    let body = block.stmts;
    quote!(#(#attrs)* #vis #sig { Box::pin(async move { #(let _ = &#names;)* #(#body)* }) }).into()
}

/// Collects the names of the arguments, and replaces elided lifetimes with that of the future.
#[derive(Default)]
struct Arguments {
    names: Vec<Ident>,
}

impl VisitMut for Arguments {
    fn visit_pat_ident_mut(&mut self, pattern: &mut PatIdent) {
        self.names.push(pattern.ident.clone());
    }

    fn visit_receiver_mut(&mut self, receiver: &mut Receiver) {
        self.names.push(receiver.self_token.into());
        if let Some((_, lifetime)) = &mut receiver.reference {
            lifetime.get_or_insert_with(|| parse_quote!('future));
        }
        visit_mut::visit_receiver_mut(self, receiver);
    }

    fn visit_type_reference_mut(&mut self, reference: &mut TypeReference) {
        reference.lifetime.get_or_insert_with(|| parse_quote!('future));
        visit_mut::visit_type_reference_mut(self, reference);
    }

    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if lifetime.ident == "_" {
            *lifetime = parse_quote!('future);
        }
    }

    // In `Fn(&str)`, the lifetime is that of each call.
    fn visit_parenthesized_generic_arguments_mut(
        &mut self,
        _: &mut syn::ParenthesizedGenericArguments,
    ) {
    }
}
