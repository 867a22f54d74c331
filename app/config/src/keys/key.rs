//! A row of the table of keys, and the functions with which the table writes its rows.

use gocompat::settings;

/// A configuration key.
#[derive(Debug, Clone, Copy)]
pub struct Key {
    /// The name within its block. Files may write it in any case.
    pub name: &'static str,
    pub value: Type,
    pub leniency: Leniency,
    pub target: Target,
    /// Whether a reload applies a new value. The keys of a reloadable block are all reloadable.
    pub is_reloadable: bool,
    /// The description in the manual; empty for a key without effect.
    #[cfg_attr(not(test), expect(dead_code, reason = "a test generates the manual's reference"))]
    pub about: &'static str,
    /// What the operator loses because the value is not applied. It ends the warning about the key.
    pub consequence: Option<&'static str>,
    /// The path of the key that this older name sets.
    pub alias_of: Option<&'static str>,
    /// The path that Consul's deprecation warning recommends, which is not always `alias_of`.
    pub deprecated_for: Option<&'static str>,
}

/// The type of a key's value.
#[derive(Debug, Clone, Copy)]
pub enum Type {
    Text,
    Boolean,
    Integer,
    /// A number that may have a fraction.
    Number,
    /// A string such as `"10s"`. A bare number is an error, whatever the key's leniency.
    Duration,
    Texts,
    /// A block with any keys, whose values are strings.
    TextMap,
    /// A block with any keys, whose values are durations.
    DurationMap,
    /// A block that is merged key by key. Unknown keys are errors.
    Block(&'static [Key]),
    /// A block that a later file replaces as a whole. Its keys must be in lower case.
    Record(&'static [Key]),
    /// A block with a grammar of its own, which the module that applies it checks.
    Custom,
    /// A list of such blocks.
    Blocks,
    /// The value is not applied, so its type does not matter.
    Any,
}

/// What a value of the wrong type causes.
///
/// For [`Target::Field`], the reader enforces this. Otherwise the module that applies the key does, and a test compares
/// its behaviour with the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Leniency {
    /// An error.
    Strict,
    /// An error only while the key's feature, such as ACLs, is turned on.
    StrictIfUsed,
    /// At most a warning.
    Lenient,
}

/// Where the reader puts a key's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// The field of `Raw` with the same path. Flags set these fields too.
    Field,
    /// A `Setting`, which is converted after all files were read, so that only its last value must be valid.
    Setting,
    /// A `Setting` that keeps the agent from starting if it is turned on.
    Protection,
    /// The services and checks.
    Definitions,
    /// An `OwnSetting`.
    Own,
    /// The value has no effect.
    Nowhere,
}

/// A key that has a field in `Raw`, or a block of such keys.
pub const fn field(name: &'static str, value: Type, about: &'static str) -> Key {
    Key {
        name,
        value,
        leniency: Leniency::Strict,
        target: Target::Field,
        is_reloadable: false,
        about,
        consequence: None,
        alias_of: None,
        deprecated_for: None,
    }
}

/// A key that is read through `Values`, or a block of such keys.
pub const fn setting(name: &'static str, value: Type, about: &'static str) -> Key {
    Key { target: Target::Setting, ..field(name, value, about) }
}

/// A key that turns on protection which rutter does not have.
pub const fn protection(name: &'static str) -> Key {
    let about = "not supported; the agent refuses to start if you turn it on";
    Key { target: Target::Protection, ..field(name, Type::Any, about) }
}

/// A key that defines services or checks.
pub const fn definitions(name: &'static str, about: &'static str) -> Key {
    Key { target: Target::Definitions, ..field(name, Type::Blocks, about) }.reloadable()
}

/// One of rutter's own keys, which also have a default and limits.
pub const fn own_key(key: &settings::Key) -> Key {
    use settings::Form;

    let value = match key.form {
        Form::Text | Form::TextOr(_) => Type::Text,
        Form::Texts | Form::TextsOr(_) => Type::Texts,
        Form::TextsByName => Type::Custom,
        Form::Truth(_) => Type::Boolean,
        Form::Whole(..) => Type::Integer,
        Form::Duration(..) => Type::Duration,
    };
    Key { target: Target::Own, ..field(key.name, value, "see [additional keys](#additional-keys)") }
}

/// A block that `blocks` passes to the module of its feature.
pub const fn own_block(name: &'static str, about: &'static str) -> Key {
    Key { target: Target::Own, ..field(name, Type::Custom, about) }
}

/// A key without effect, which causes a warning if it is turned on.
pub const fn unused(name: &'static str, consequence: &'static str) -> Key {
    ignored(name).warns(consequence)
}

/// A key without effect and without a consequence of its own. It is listed so that it does not count as misspelt.
pub const fn ignored(name: &'static str) -> Key {
    Key { target: Target::Nowhere, ..field(name, Type::Any, "") }.lenient()
}

impl Key {
    pub const fn of(self, value: Type) -> Key {
        Key { value, ..self }
    }

    pub const fn lenient(self) -> Key {
        Key { leniency: Leniency::Lenient, ..self }
    }

    pub const fn strict_if_used(self) -> Key {
        Key { leniency: Leniency::StrictIfUsed, ..self }
    }

    pub const fn reloadable(self) -> Key {
        Key { is_reloadable: true, ..self }
    }

    pub const fn warns(self, consequence: &'static str) -> Key {
        Key { consequence: Some(consequence), ..self }
    }

    pub const fn alias_of(self, path: &'static str) -> Key {
        Key { alias_of: Some(path), ..self }
    }

    pub const fn deprecated_for(self, path: &'static str) -> Key {
        Key { deprecated_for: Some(path), ..self }
    }

    /// An older name that sets the key at `path`, with a warning that recommends that key.
    pub const fn replaced_by(self, path: &'static str) -> Key {
        self.alias_of(path).deprecated_for(path)
    }

    /// The keys of this block; empty if the table lists none.
    pub fn children(&self) -> &'static [Key] {
        match self.value {
            Type::Block(keys) | Type::Record(keys) => keys,
            _ => &[],
        }
    }

    /// Consul's warning, if the key is deprecated.
    pub fn deprecation(&self) -> Option<String> {
        let successor = self.deprecated_for?;
        Some(format!(
            "The '{}' field is deprecated. Use the '{successor}' field instead",
            self.name
        ))
    }
}
