//! The messages of an nftables transaction on one table. Source: `linux/netfilter/nf_tables.h`.

use std::io;

use super::rule::Expression;
use sinks::netlink::{self, APPEND, CREATE, DUMP, Message, Request, Socket};

const SUBSYSTEM: u16 = 10;
const BATCH_BEGIN: u16 = 16;
const BATCH_END: u16 = 17;
/// The `struct nfgenmsg` of the family `inet`.
const INET: [u8; 4] = [1, 0, 0, 0];
/// That of the first and the last message of a batch.
const BATCH: [u8; 4] = [0, 0, 0, SUBSYSTEM as u8];

/// The attribute of every message that names the table.
const TABLE: u16 = 1;
const OBJECT_NAME: u16 = 2;
const OBJECT_TYPE: u16 = 3;
const OBJECT_DATA: u16 = 4;
/// `NFT_OBJECT_COUNTER`.
pub(super) const COUNTER: u32 = 1;
const COUNTER_PACKETS: u16 = 2;
const CHAIN_NAME: u16 = 3;
const RULE_CHAIN: u16 = 2;
const SET_NAME: u16 = 2;
const ELEMENTS: u16 = 3;
const ELEMENT_KEY: u16 = 1;
/// `NFTA_LIST_ELEM`.
pub(super) const ITEM: u16 = 1;
/// `NFTA_DATA_VALUE`.
pub(super) const VALUE: u16 = 1;

/// The name of an anonymous map. The kernel fills in a number.
const ANONYMOUS_NAME: &str = "__map%d";
/// The elements of one message, whose list must stay below 64 KiB. The largest element has less than 128 bytes.
const MAX_ELEMENTS: usize = 500;

/// `enum nf_tables_msg_types`.
#[derive(Debug, Clone, Copy)]
enum Kind {
    NewTable = 0,
    GetTable = 1,
    DeleteTable = 2,
    NewChain = 3,
    DeleteChain = 5,
    NewRule = 6,
    DeleteRule = 8,
    NewSet = 9,
    NewElements = 12,
    DeleteElements = 14,
    NewGeneration = 15,
    NewObject = 18,
    GetObject = 19,
    DeleteObject = 20,
}

/// A transaction that is being built.
#[derive(Debug)]
pub(super) struct Batch<'a> {
    table: &'a str,
    request: Request,
    is_empty: bool,
    last_set_id: u32,
}

/// Refers to a set or map.
#[derive(Debug, Clone, Copy)]
pub(super) enum Set {
    Named(&'static str),
    /// One of this transaction, which is deleted with the rule that uses it.
    Anonymous(u32),
}

/// The type of a key or value. The kernel only stores `id`; `nft` prints elements by it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Type {
    pub(super) id: u32,
    pub(super) bytes: u32,
}

/// An element of a set or map.
#[derive(Debug)]
pub(super) enum Element {
    Key(Vec<u8>),
    Value { key: Vec<u8>, value: Vec<u8> },
    Jump { key: Vec<u8>, chain: String },
}

impl Kind {
    fn number(self) -> u16 {
        SUBSYSTEM << 8 | self as u16
    }
}

impl Set {
    /// Appends the reference as attributes of these kinds.
    pub(super) fn encode(self, out: &mut Request, name_kind: u16, id_kind: u16) {
        match self {
            Self::Named(name) => out.text(name_kind, name),
            Self::Anonymous(id) => out.text(name_kind, ANONYMOUS_NAME).number(id_kind, id),
        };
    }
}

impl Type {
    pub(super) const INTEGER: Self = Self { id: 4, bytes: 4 };
    pub(super) const IPV4_ADDRESS: Self = Self { id: 7, bytes: 4 };
    pub(super) const IPV6_ADDRESS: Self = Self { id: 8, bytes: 16 };
    /// Like [`Type::PORT`] with the padding that it has in a concatenation.
    pub(super) const PROTOCOL: Self = Self { id: 12, bytes: 4 };
    pub(super) const PORT: Self = Self { id: 13, bytes: 4 };
    pub(super) const VERDICT: Self = Self { id: 0xffff_ff00, bytes: 0 };

    /// The concatenation `self . next`.
    pub(super) fn then(self, next: Self) -> Self {
        Self { id: self.id << 6 | next.id, bytes: self.bytes + next.bytes }
    }
}

impl Element {
    fn encode(&self, out: &mut Request) {
        const DATA: u16 = 2;
        let (Self::Key(key) | Self::Value { key, .. } | Self::Jump { key, .. }) = self;
        out.nested(ELEMENT_KEY, |out| _ = out.bytes(VALUE, key));
        match self {
            Self::Key(_) => out,
            Self::Value { value, .. } => out.nested(DATA, |out| _ = out.bytes(VALUE, value)),
            Self::Jump { chain, .. } => out.nested(DATA, |out| encode_jump(out, chain)),
        };
    }
}

impl<'a> Batch<'a> {
    pub(super) fn new(table: &'a str) -> Self {
        let mut request = Request::default();
        request.message(BATCH_BEGIN, 0, &BATCH, |_| {});
        Self { table, request, is_empty: true, last_set_id: 0 }
    }

    /// Applies all of the messages or none. An empty transaction is not sent.
    pub(super) fn commit(mut self, socket: &mut Socket) -> io::Result<()> {
        if self.is_empty {
            return Ok(());
        }
        self.request.message(BATCH_END, 0, &BATCH, |_| {});
        socket.execute(&self.request)
    }

    pub(super) fn add_table(&mut self) {
        self.message(Kind::NewTable, CREATE, |_| {});
    }

    /// Also succeeds if there is no such table.
    pub(super) fn delete_table(&mut self) {
        self.add_table();
        self.message(Kind::DeleteTable, 0, |_| {});
    }

    pub(super) fn add_chain(&mut self, name: &str) {
        self.message(Kind::NewChain, CREATE, |out| _ = out.text(CHAIN_NAME, name));
    }

    /// Adds a chain of the type `nat` or `filter` to a hook.
    pub(super) fn add_base_chain(&mut self, name: &str, kind: &str, hook: u32, priority: i32) {
        const HOOK: u16 = 4;
        const NUMBER: u16 = 1;
        const PRIORITY: u16 = 2;
        const TYPE: u16 = 7;
        self.message(Kind::NewChain, CREATE, |out| {
            out.text(CHAIN_NAME, name).text(TYPE, kind);
            out.nested(HOOK, |out| _ = out.number(NUMBER, hook).number(PRIORITY, priority as u32));
        });
    }

    pub(super) fn flush_chain(&mut self, name: &str) {
        self.message(Kind::DeleteRule, 0, |out| _ = out.text(RULE_CHAIN, name));
    }

    pub(super) fn delete_chain(&mut self, name: &str) {
        self.flush_chain(name);
        self.message(Kind::DeleteChain, 0, |out| _ = out.text(CHAIN_NAME, name));
    }

    pub(super) fn add_rule(&mut self, chain: &str, rule: &[Expression<'_>]) {
        const EXPRESSIONS: u16 = 4;
        self.message(Kind::NewRule, CREATE | APPEND, |out| {
            out.text(RULE_CHAIN, chain);
            out.nested(EXPRESSIONS, |out| rule.iter().for_each(|one| one.encode(out)));
        });
    }

    pub(super) fn add_counter(&mut self, name: &str, packets: u64) {
        self.message(Kind::NewObject, CREATE, |out| {
            out.text(OBJECT_NAME, name).number(OBJECT_TYPE, COUNTER);
            out.nested(OBJECT_DATA, |out| _ = out.bytes(COUNTER_PACKETS, &packets.to_be_bytes()));
        });
    }

    pub(super) fn delete_counter(&mut self, name: &str) {
        self.message(Kind::DeleteObject, 0, |out| {
            out.text(OBJECT_NAME, name).number(OBJECT_TYPE, COUNTER);
        });
    }

    /// Adds an empty set, which is a map if it has a type of values.
    pub(super) fn add_set(&mut self, name: &'static str, key: Type, value: Option<Type>) {
        self.declare_set(name, key, value, None);
    }

    /// Adds an anonymous map from the positions of the values to the values.
    pub(super) fn add_array(&mut self, of: Type, values: Vec<Vec<u8>>) -> Set {
        self.declare_set(ANONYMOUS_NAME, Type::INTEGER, Some(of), Some(values.len() as u32));
        let set = Set::Anonymous(self.last_set_id);
        let element = |(at, value)| Element::Value { key: u32::to_ne_bytes(at).into(), value };
        self.add_elements(set, &(0..).zip(values).map(element).collect::<Vec<_>>());
        set
    }

    pub(super) fn add_elements(&mut self, set: Set, elements: &[Element]) {
        self.elements(Kind::NewElements, CREATE, set, elements);
    }

    pub(super) fn delete_elements(&mut self, set: Set, elements: &[Element]) {
        self.elements(Kind::DeleteElements, 0, set, elements);
    }

    fn elements(&mut self, kind: Kind, flags: u16, set: Set, elements: &[Element]) {
        const SET_ID: u16 = 4;
        for chunk in elements.chunks(MAX_ELEMENTS) {
            self.message(kind, flags, |out| {
                set.encode(out, SET_NAME, SET_ID);
                out.nested(ELEMENTS, |out| {
                    for element in chunk {
                        out.nested(ITEM, |out| element.encode(out));
                    }
                });
            });
        }
    }

    /// With `array_size`, the set is anonymous and constant, and its keys are in host byte order.
    fn declare_set(&mut self, name: &str, key: Type, value: Option<Type>, array_size: Option<u32>) {
        const FLAGS: u16 = 3;
        const KEY_TYPE: u16 = 4;
        const KEY_BYTES: u16 = 5;
        const VALUE_TYPE: u16 = 6;
        const VALUE_BYTES: u16 = 7;
        const DESCRIPTION: u16 = 9;
        const SIZE: u16 = 1;
        const ID: u16 = 10;
        const USER_DATA: u16 = 13;
        const ANONYMOUS_AND_CONSTANT: u32 = 0x3;
        const MAP: u32 = 0x8;
        self.last_set_id += 1;
        let id = self.last_set_id;
        let flags = value.map_or(0, |_| MAP) | array_size.map_or(0, |_| ANONYMOUS_AND_CONSTANT);
        self.message(Kind::NewSet, CREATE, |out| {
            out.text(SET_NAME, name).number(ID, id).number(FLAGS, flags);
            out.number(KEY_TYPE, key.id).number(KEY_BYTES, key.bytes);
            if let Some(value) = value {
                out.number(VALUE_TYPE, value.id).number(VALUE_BYTES, value.bytes);
            }
            if let Some(size) = array_size {
                out.nested(DESCRIPTION, |out| _ = out.number(SIZE, size));
                // For `nft`: `NFTNL_UDATA_SET_KEYBYTEORDER`, four bytes, `BYTEORDER_HOST_ENDIAN`.
                out.bytes(USER_DATA, &[&[0, 4][..], &1_u32.to_ne_bytes()].concat());
            }
        });
    }

    fn message(&mut self, kind: Kind, flags: u16, fill: impl FnOnce(&mut Request)) {
        self.is_empty = false;
        self.request.message(kind.number(), flags, &INET, |out| fill(out.text(TABLE, self.table)));
    }
}

/// Appends the verdict `jump CHAIN`.
pub(super) fn encode_jump(out: &mut Request, chain: &str) {
    const VERDICT: u16 = 2;
    const CODE: u16 = 1;
    const CHAIN: u16 = 2;
    const JUMP: i32 = -3;
    out.nested(VERDICT, |out| _ = out.number(CODE, JUMP as u32).text(CHAIN, chain));
}

/// Fails unless nftables exists and the process may use it.
pub(super) fn probe(socket: &mut Socket) -> io::Result<()> {
    let mut request = Request::default();
    request.message(Kind::GetTable.number(), DUMP, &INET, |_| {});
    socket.dump(&request, |_| None::<()>).map(drop)
}

/// The names and packets of the counters of a table. There are none if the table does not exist.
pub(super) fn counters(socket: &mut Socket, table: &str) -> io::Result<Vec<(String, u64)>> {
    let mut request = Request::default();
    request.message(Kind::GetObject.number(), DUMP, &INET, |out| {
        out.text(TABLE, table).number(OBJECT_TYPE, COUNTER);
    });
    socket.dump(&request, |payload| {
        let object = payload.get(INET.len()..)?;
        let name = netlink::text(object, OBJECT_NAME)?.to_owned();
        let data = netlink::attribute(object, OBJECT_DATA)?;
        Some((name, u64::from_be_bytes(*netlink::attribute(data, COUNTER_PACKETS)?.first_chunk()?)))
    })
}

/// Whether an event is about this table or its contents.
pub(super) fn concerns(event: Message<'_>, table: &str) -> bool {
    event.kind != Kind::NewGeneration.number()
        && event.payload.split_first_chunk::<4>().is_some_and(|(header, attributes)| {
            header[0] == INET[0] && netlink::text(attributes, TABLE) == Some(table)
        })
}
