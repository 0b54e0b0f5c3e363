//! Writes a response field by field, so that file ranges and large records become parts of the frame and are not copied.

use bytes::{BufMut, Bytes, BytesMut};

use super::FramePart;
use crate::messages::fetch_response::NodeEndpoint;

/// Records in memory up to this size are copied, because every part of a frame costs a system call.
const COPIED_BYTES_MAX: usize = 64 << 10;

pub(super) struct Writer<F> {
    pub(super) flexible: bool,
    pub(super) buffer: BytesMut,
    pub(super) parts: Vec<FramePart<F>>,
}

impl<F> Writer<F> {
    /// Leaves room for the size, and writes the header.
    pub(super) fn begin(correlation_id: i32, flexible: bool) -> Self {
        let mut writer = Writer { flexible, buffer: BytesMut::with_capacity(256), parts: Vec::new() };
        writer.buffer.put_i32(0);
        writer.buffer.put_i32(correlation_id);
        writer.no_tags();
        writer
    }

    pub(super) fn finish(mut self) -> Vec<FramePart<F>> {
        self.flush();
        let Writer { buffer, mut parts, .. } = self;
        // Without other references to its buffer, the first part is changed in place.
        drop(buffer);
        let total: usize = parts.iter().map(FramePart::len).sum::<usize>().saturating_sub(4);
        if let Some(FramePart::Bytes(first)) = parts.first_mut() {
            let mut sized = BytesMut::from(std::mem::take(first));
            sized[..4].copy_from_slice(&(total as i32).to_be_bytes());
            *first = sized.freeze();
        }
        parts
    }

    pub(super) fn records(&mut self, records: Vec<FramePart<F>>) {
        let bytes: usize = records.iter().map(FramePart::len).sum();
        if self.flexible {
            self.varint(bytes as u32 + 1);
        } else {
            self.buffer.put_i32(bytes as i32);
        }

        for part in records.into_iter().filter(|part| !part.is_empty()) {
            match part {
                FramePart::Bytes(records) if records.len() <= COPIED_BYTES_MAX => self.buffer.put_slice(&records),
                part => {
                    self.flush();
                    self.parts.push(part);
                }
            }
        }
    }

    pub(super) fn endpoints(&mut self, endpoints: &[NodeEndpoint]) {
        self.count(endpoints.len());
        for endpoint in endpoints {
            self.buffer.put_i32(endpoint.node_id.0);
            self.text(&endpoint.host);
            self.buffer.put_i32(endpoint.port);
            self.nullable_text(endpoint.rack.as_deref());
            self.no_tags();
        }
    }

    pub(super) fn nullable_text(&mut self, text: Option<&str>) {
        match text {
            Some(text) => self.text(text),
            None if self.flexible => self.buffer.put_u8(0),
            None => self.buffer.put_i16(-1),
        }
    }

    pub(super) fn count(&mut self, count: usize) {
        if self.flexible {
            self.varint(count as u32 + 1);
        } else {
            self.buffer.put_i32(count as i32);
        }
    }

    pub(super) fn null(&mut self) {
        if self.flexible {
            self.buffer.put_u8(0);
        } else {
            self.buffer.put_i32(-1);
        }
    }

    pub(super) fn text(&mut self, text: &str) {
        if self.flexible {
            self.varint(text.len() as u32 + 1);
        } else {
            self.buffer.put_i16(text.len() as i16);
        }
        self.buffer.put_slice(text.as_bytes());
    }

    pub(super) fn no_tags(&mut self) {
        if self.flexible {
            self.buffer.put_u8(0);
        }
    }

    pub(super) fn varint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.buffer.put_u8(value as u8 | 0x80);
            value >>= 7;
        }
        self.buffer.put_u8(value as u8);
    }

    fn flush(&mut self) {
        if !self.buffer.is_empty() {
            let bytes: Bytes = self.buffer.split().freeze();
            self.parts.push(FramePart::Bytes(bytes));
        }
    }
}
