//! Encodes and decodes the messages of all gRPC calls.
//!
//! tonic's own codec begins each call with two buffers of 8 KiB. Most messages are far smaller, and glibc is slow to allocate blocks
//! of more than 1 KiB.

use prost::Message;
use std::marker::PhantomData;
use tonic::codec::{BufferSettings, Codec};
use tonic_prost::ProstCodec;

/// A buffer grows with its messages.
const FIRST_BUFFER_BYTES: usize = 512;
/// A stream collects waiting messages up to this size before it sends them. It is tonic's default.
const BATCH_BYTES: usize = 32 * 1024;

pub struct SmallBufferCodec<Sent, Received>(PhantomData<(Sent, Received)>);

impl<Sent, Received> Default for SmallBufferCodec<Sent, Received> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<Sent, Received> Codec for SmallBufferCodec<Sent, Received>
where
    Sent: Message + Send + 'static,
    Received: Message + Default + Send + 'static,
{
    type Encode = Sent;
    type Decode = Received;
    type Encoder = <ProstCodec<Sent, Received> as Codec>::Encoder;
    type Decoder = <ProstCodec<Sent, Received> as Codec>::Decoder;

    fn encoder(&mut self) -> Self::Encoder {
        ProstCodec::<Sent, Received>::raw_encoder(BufferSettings::new(FIRST_BUFFER_BYTES, BATCH_BYTES))
    }

    fn decoder(&mut self) -> Self::Decoder {
        ProstCodec::<Sent, Received>::raw_decoder(BufferSettings::new(FIRST_BUFFER_BYTES, BATCH_BYTES))
    }
}
