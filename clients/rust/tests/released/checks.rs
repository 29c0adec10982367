//! Compile-time checks for the frozen files of `kontiki-client` and `kontiki-cqrs`.

/// Checks at compile time that a struct can be constructed from exactly these fields, with these
/// types. With `..Default::default()`, it may have more.
macro_rules! literal {
    ($($path:ident)::+ { $($field:ident: $type:ty,)* ..Default::default() }) => {
        const _: fn($($type),*) -> $($path)::+ =
            |$($field),*| $($path)::+ { $($field,)* ..Default::default() };
    };
    ($($path:ident)::+ { $($field:ident: $type:ty),* $(,)? }) => {
        const _: fn($($type),*) -> $($path)::+ = |$($field),*| $($path)::+ { $($field),* };
    };
}

/// Checks at compile time that an enum has exactly these variants, with these value types.
macro_rules! exhaustive {
    ($type:ty { $($variant:ident $(($value:ty))?),* $(,)? }) => {
        const _: fn($type) = |value| {
            type Enum = $type;
            match value {
                $(Enum::$variant { .. } => { $(let _: fn($value) -> Enum = Enum::$variant;)? })*
            }
        };
    };
}

/// Checks at compile time that a struct has these public fields, with these types.
macro_rules! fields {
    ($struct:ty { $($field:ident: $type:ty),* $(,)? }) => {
        $(const _: fn($struct) -> $type = |value| value.$field;)*
    };
}

/// Checks at compile time that an enum has at least these variants, with these value types.
macro_rules! variants {
    ($type:ty { $($variant:ident $(($value:ty))?),* $(,)? }) => {
        const _: fn($type) = |value| {
            type Enum = $type;
            $(
                let _ = matches!(value, Enum::$variant { .. });
                $(let _: fn($value) -> Enum = Enum::$variant;)?
            )*
        };
    };
}

/// Checks at compile time that an enum's variant has exactly these fields, with these types.
macro_rules! variant_fields {
    ($enum:ty, $variant:ident { $($field:ident: $type:ty),* $(,)? }) => {
        const _: fn($enum) = |value| {
            type Enum = $enum;
            if let Enum::$variant { $($field),* } = value {
                $(let _: $type = $field;)*
            }
        };
    };
}

/// Checks at compile time that a type implements these traits.
macro_rules! implements {
    ($type:ty: $($bounds:tt)+) => {
        const _: () = {
            const fn check<T: $($bounds)+>() {}
            check::<$type>();
        };
    };
}

/// Checks at compile time that `Admin` has this call.
macro_rules! call {
    ($name:ident($request:ident) -> $response:ident) => {
        fn $name(
            admin: &Admin,
            request: v1::$request,
        ) -> impl Future<Output = Result<v1::$response, Error>> + Send {
            admin.$name(request)
        }
    };
}

/// Checks at compile time that a future can move between threads.
pub(crate) fn send<F: Send>(future: F) -> F {
    future
}
