//! Decompresses and decodes the files that commands read. Each caller limits how much it reads.

use encoding_rs::{UTF_16BE, UTF_16LE};
use encoding_rs_io::DecodeReaderBytesBuilder;
use flate2::read::MultiGzDecoder;
use std::io::{self, BufReader, Cursor, Read};

/// The number of leading bytes by which an archive or an encoding is recognised.
const MAGIC_BYTES: u64 = 4;

/// A stream whose start can be inspected before it is read.
pub(crate) struct Input<'a> {
    head: Vec<u8>,
    rest: Box<dyn Read + 'a>,
}

impl<'a> Input<'a> {
    /// Unpacks gzip, converts UTF-16 to UTF-8, drops a byte order mark, and buffers the first
    /// `head_bytes` of the result. Other bytes pass unchanged, even if they are not valid UTF-8.
    pub(crate) fn decode(bytes: impl Read + 'a, head_bytes: u64) -> io::Result<Self> {
        let raw = Self::peek(bytes, MAGIC_BYTES)?;
        let unpacked = match raw.head() {
            b"PK\x03\x04" => {
                return Err(io::Error::other(
                    "it is a zip archive; unpack it first, or if it is a workbook, save the sheet \
                     as CSV",
                ));
            }
            b"\xd0\xcf\x11\xe0" => {
                return Err(io::Error::other("it is a workbook; save the sheet as CSV"));
            }
            [0x1f, 0x8b, ..] => {
                let decoder = Gzip(MultiGzDecoder::new(raw.into_reader()));
                Self::peek(decoder, MAGIC_BYTES)?
            }
            _ => raw,
        };
        // Without a byte order mark, UTF-16 shows in the zero bytes of ASCII characters.
        let encoding = match unpacked.head() {
            [1..=0x7f, 0, 1..=0x7f, 0] => Some(UTF_16LE),
            [0, 1..=0x7f, 0, 1..=0x7f] => Some(UTF_16BE),
            _ => None,
        };
        let decoder = DecodeReaderBytesBuilder::new()
            .encoding(encoding)
            .utf8_passthru(true)
            .strip_bom(true)
            .build(unpacked.into_reader());
        Self::peek(BufReader::new(decoder), head_bytes)
    }

    fn peek(mut bytes: impl Read + 'a, head_bytes: u64) -> io::Result<Self> {
        let mut head = Vec::new();
        bytes.by_ref().take(head_bytes).read_to_end(&mut head)?;
        let rest = Box::new(bytes);
        Ok(Self { head, rest })
    }

    pub(crate) fn head(&self) -> &[u8] {
        &self.head
    }

    /// The whole stream, including its head.
    pub(crate) fn into_reader(self) -> impl Read + 'a {
        Cursor::new(self.head).chain(self.rest)
    }
}

/// A gzip decoder whose errors say that the input cannot be unpacked. The bare errors, such as
/// "unexpected end of file", do not say that.
struct Gzip<R>(MultiGzDecoder<R>);

impl<R: Read> Read for Gzip<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(|error| {
            io::Error::new(error.kind(), format!("it cannot be unpacked: {error}"))
        })
    }
}
