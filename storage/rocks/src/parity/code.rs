//! Computes the parity of a file, and restores damaged pages from it.

use std::fs::File;
use std::io::{self, BufReader, Read as _};
use std::os::unix::fs::FileExt as _;

use bytes::{Buf as _, BufMut as _};

/// The unit of damage: the largest common sector size.
pub const PAGE_BYTES: usize = 4 << 10;
/// The number of pages that share one parity page, in a large file.
const GROUP_PAGES: usize = 64;
/// Even in a small file, this many consecutive pages can be restored.
pub const GROUPS_MIN: usize = 16;
const READ_BYTES: usize = 256 << 10;

/// The checksums and parity pages of one file.
#[derive(Clone)]
pub struct Parity {
    length: u64,
    crcs: Vec<u32>,
    /// Page `n` of the file belongs to the group `n % groups.len()`.
    groups: Vec<[u8; PAGE_BYTES]>,
}

/// Returns the number of pages and of groups in a file of this length.
fn counts(length: u64) -> (usize, usize) {
    let pages = usize::try_from(length).unwrap_or(usize::MAX).div_ceil(PAGE_BYTES);
    (pages, pages.div_ceil(GROUP_PAGES).max(pages.min(GROUPS_MIN)))
}

fn xor(group: &mut [u8; PAGE_BYTES], page: &[u8; PAGE_BYTES]) {
    for (to, from) in group.as_chunks_mut::<16>().0.iter_mut().zip(page.as_chunks::<16>().0) {
        *to = (u128::from_ne_bytes(*to) ^ u128::from_ne_bytes(*from)).to_ne_bytes();
    }
}

impl Parity {
    pub fn of(file: &File) -> io::Result<Self> {
        let length = file.metadata()?.len();
        let (pages, groups) = counts(length);
        let (crcs, groups) = (Vec::with_capacity(pages), vec![[0; PAGE_BYTES]; groups]);
        let mut parity = Self { length, crcs, groups };
        let (mut reader, mut page) = (BufReader::with_capacity(READ_BYTES, file), [0; PAGE_BYTES]);
        for number in 0..pages {
            let (_, bytes) = parity.extent(number);
            reader.read_exact(&mut page[..bytes])?;
            page[bytes..].fill(0);
            parity.crcs.push(crc32c::crc32c(&page));
            xor(parity.group(number), &page);
        }
        Ok(parity)
    }

    /// Returns the offset and length of a page. The last one is padded with zeros for its parity.
    fn extent(&self, number: usize) -> (u64, usize) {
        let offset = (number * PAGE_BYTES) as u64;
        let rest = usize::try_from(self.length - offset).unwrap_or(usize::MAX);
        (offset, rest.min(PAGE_BYTES))
    }

    fn group(&mut self, number: usize) -> &mut [u8; PAGE_BYTES] {
        let count = self.groups.len();
        &mut self.groups[number % count]
    }

    /// Returns the offset and original content of each damaged or unreadable page, and passes the
    /// others to `intact`. Fails if two pages of one group are damaged.
    pub fn restore(
        mut self,
        file: &File,
        mut intact: impl FnMut(u64, &[u8]) -> io::Result<()>,
    ) -> io::Result<Vec<(u64, Vec<u8>)>> {
        let too_many = || io::Error::other("too many of its pages are damaged");
        let (mut damaged, mut page) = (vec![None; self.groups.len()], [0; PAGE_BYTES]);
        for number in 0..self.crcs.len() {
            let (offset, bytes) = self.extent(number);
            page[bytes..].fill(0);
            let is_read = file.read_exact_at(&mut page[..bytes], offset).is_ok();
            if is_read && crc32c::crc32c(&page) == self.crcs[number] {
                xor(self.group(number), &page);
                intact(offset, &page[..bytes])?;
            } else if damaged[number % self.groups.len()].replace(number).is_some() {
                return Err(too_many());
            }
        }
        let mut pages = Vec::new();
        for number in damaged.into_iter().flatten() {
            let ((offset, bytes), page) = (self.extent(number), *self.group(number));
            if crc32c::crc32c(&page) != self.crcs[number] {
                return Err(too_many());
            }
            pages.push((offset, page[..bytes].to_vec()));
        }
        Ok(pages)
    }

    /// Returns the size of the encoded parity of a file of this length.
    pub fn encoded_bytes(length: u64) -> u64 {
        let (pages, groups) = counts(length);
        (8 + 4 * pages + PAGE_BYTES * groups + 4) as u64
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = self.length.to_be_bytes().to_vec();
        bytes.extend(self.crcs.iter().flat_map(|crc| crc.to_be_bytes()));
        bytes.put_slice(self.groups.as_flattened());
        bytes.put_u32(crc32c::crc32c(&bytes));
        bytes
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (mut body, crc) = bytes.split_last_chunk()?;
        if crc32c::crc32c(body) != u32::from_be_bytes(*crc) {
            return None;
        }
        let length = body.try_get_u64().ok()?;
        if Self::encoded_bytes(length) != bytes.len() as u64 {
            return None;
        }
        let crcs = (0..counts(length).0).map(|_| body.get_u32()).collect();
        Some(Self { length, crcs, groups: body.as_chunks().0.to_vec() })
    }
}
