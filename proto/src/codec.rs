//! The gRPC message codec. It works like tonic's Prost codec, but allocates exactly the encoded
//! size. Tonic's codec copies its buffer repeatedly as a message grows, and holds 16 KiB for every
//! stream, even an idle one.

use std::marker::PhantomData;

use prost::Message;
use tonic::Status;
use tonic::codec::{BufferSettings, EncodeBuf};
use tonic_prost::ProstDecoder;

/// Initial buffer size of a call.
const BUFFER_BYTES: usize = 1 << 10;
/// Small messages on a gRPC stream are combined into one write of up to this many bytes.
const COALESCE_BYTES: usize = 32 << 10;

/// A codec that encodes `T` and decodes `U`.
#[derive(Debug, Clone)]
pub struct Codec<T, U>(PhantomData<(T, U)>);

/// An encoder for messages of type `T`.
#[derive(Debug, Clone)]
pub struct Encoder<T>(PhantomData<T>);

impl<T, U> Default for Codec<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

/// Returns the encoded size of a message, to which gRPC's size limits apply.
#[must_use]
pub fn encoded_len(message: &impl Message) -> usize {
    message.encoded_len()
}

/// The part of [`Message`] that encodes, as a trait that can be an object.
pub(crate) trait Encode: Send + Sync {
    fn encode_exact(&self, buffer: &mut EncodeBuf<'_>);
}

impl<T: Message> Encode for T {
    fn encode_exact(&self, buffer: &mut EncodeBuf<'_>) {
        buffer.reserve(self.encoded_len());
        self.encode_raw(buffer);
    }
}

pub(crate) fn buffers() -> BufferSettings {
    BufferSettings::new(BUFFER_BYTES, COALESCE_BYTES)
}

impl<T, U> tonic::codec::Codec for Codec<T, U>
where
    T: Message + Send + 'static,
    U: Message + Default + Send + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = Encoder<T>;
    type Decoder = ProstDecoder<U>;

    fn encoder(&mut self) -> Self::Encoder {
        Encoder(PhantomData)
    }

    fn decoder(&mut self) -> Self::Decoder {
        ProstDecoder::new(buffers())
    }
}

impl<T: Message> tonic::codec::Encoder for Encoder<T> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, item: T, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        item.encode_exact(buffer);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffers()
    }
}
