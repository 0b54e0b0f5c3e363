//! Finds the copies that have ended: their topic was deleted, or its tier was turned off after they were made. The
//! leader of their metadata partition deletes them, because their own partition may no longer have a leader.

use std::ops::Range;

use crate::{FOREIGN, RemoteSegments};

/// A topic according to the node's metadata image.
#[derive(Clone, Copy, Debug)]
pub enum TopicState {
    /// The topic was deleted, or is newer than the image.
    Missing,
    Tiered {
        tier_epoch: i64,
    },
    Untiered {
        /// `remote.log.delete.on.disable`
        deletes_on_disable: bool,
    },
}

/// The ended copies of one partition.
#[derive(Clone, Debug)]
pub struct EndedCopies {
    pub(crate) metadata_offsets: Range<i64>,
    /// Whether copies without a metadata offset get a grace period, because they may be newer than the image.
    pub(crate) delays_foreign: bool,
    /// Whether the tier is on again, in which case the partition's leader deletes the objects.
    pub(crate) is_tiered: bool,
}

impl EndedCopies {
    /// Returns `None` if there are none. A copy that is newer than the image has not ended, whatever the topic's state.
    pub fn find(segments: &RemoteSegments, topic: TopicState, image_offset: i64) -> Option<EndedCopies> {
        let ended = match topic {
            TopicState::Missing if segments.topic_existed_by(image_offset) => {
                EndedCopies { metadata_offsets: FOREIGN..i64::MAX, delays_foreign: false, is_tiered: false }
            }
            TopicState::Missing => return None,
            TopicState::Tiered { tier_epoch } => {
                EndedCopies { metadata_offsets: 0..tier_epoch, delays_foreign: false, is_tiered: true }
            }
            TopicState::Untiered { deletes_on_disable } => EndedCopies {
                metadata_offsets: FOREIGN..image_offset + 1,
                delays_foreign: !deletes_on_disable,
                is_tiered: false,
            },
        };
        let has_copies = segments.copied_at(ended.metadata_offsets.clone()).next().is_some();
        has_copies.then_some(ended)
    }
}
