//! The layouts of the requests of streams groups.

use super::super::Kind::{Array, Fixed, Optional, Struct, Text};
use super::super::{Field, Kind, Layout, field};

const KEY_VALUE: Kind = Struct(&[field(0, Text), field(0, Text)]);
const TOPIC_INFO: Kind = Struct(&[field(0, Text), field(0, Fixed(6)), field(0, Array(&KEY_VALUE))]);
const TASK_IDS: Kind = Struct(&[field(0, Text), field(0, Array(&Fixed(4)))]);
const TASK_OFFSET: Kind = Struct(&[field(0, Text), field(0, Fixed(12))]);
const INDEXES: Field = field(0, Array(&Fixed(2)));

const SUBTOPOLOGY: Kind = Struct(&[
    field(0, Text),
    field(0, Array(&Text)),
    field(0, Array(&Text)),
    field(0, Array(&TOPIC_INFO)),
    field(0, Array(&Text)),
    field(0, Array(&TOPIC_INFO)),
    field(0, Array(&Struct(&[INDEXES; 3]))),
]);

pub(super) const HEARTBEAT: Layout = Layout {
    flexible_from: 0,
    fields: &[
        field(0, Text),
        field(0, Text),
        field(0, Fixed(8)),
        field(0, Text),
        field(0, Text),
        field(0, Fixed(4)),
        field(0, Optional(&[field(0, Fixed(4)), field(0, Array(&SUBTOPOLOGY))])),
        field(0, Array(&TASK_IDS)),
        field(0, Array(&TASK_IDS)),
        field(0, Array(&TASK_IDS)),
        field(0, Text),
        field(0, Optional(&[field(0, Text), field(0, Fixed(2))])),
        field(0, Array(&KEY_VALUE)),
        field(0, Array(&TASK_OFFSET)),
        field(0, Array(&TASK_OFFSET)),
        field(0, Fixed(1)),
    ],
};

pub(super) const DESCRIBE: Layout =
    Layout { flexible_from: 0, fields: &[field(0, Array(&Text)), field(0, Fixed(1)), field(1, Fixed(1))] };
