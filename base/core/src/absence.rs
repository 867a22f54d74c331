//! Why a query has no result for a reason other than withheld instances.

/// Why there are no instances, or no records of them.
///
/// DNS sends the text as an extended error (RFC 8914), and `rutter why` prints it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Absence {
    /// No instance is registered under the name.
    NoSuchService,
    /// No instance has the tag, healthy or not.
    NoSuchTag,
    /// No instance has a port or a tag of this name.
    NoSuchPort,
    /// Instances are registered under the name, and none of them on the node.
    NotOnNode,
    /// No node has the name.
    NoSuchNode,
    /// The datacenter is not known.
    NoSuchDatacenter,
    /// The name is an empty non-terminal: only names below it can have records.
    OnlyBelow,
    /// The name matches none of the supported forms.
    NoSuchForm,
    /// The name is in a zone that this server does not serve.
    ForeignZone,
    /// The name is in a zone that this server does not serve, and recursors answer it.
    Forwarded,
    /// The service has an empty name.
    Nameless,
    /// No node or service has the address.
    NoSuchAddress,
    /// No instance has an IPv4 address.
    NoIpv4,
    /// No instance has an IPv6 address.
    NoIpv6,
    /// No instance has an address.
    NoAddress,
    /// No instance has a host name as its address.
    NoHostName,
    /// The name has no records of the requested type.
    NoSuchType,
    /// SRV records were requested, and the name has only addresses.
    OnlyAddresses,
    /// Addresses were requested, and the name has only SRV records.
    OnlyServices,
    /// A zone transfer was requested, which is not supported.
    NoTransfer,
    /// The service has no virtual address.
    NoVirtualAddress,
    /// No server has a valid domain name.
    NoNameServer,
    /// The catalog did not respond in time.
    Unreachable,
    /// No source has read the cluster that the zone's names come from.
    NotReady,
    /// The name is an alias of one that has no address of the requested family, or that cannot be resolved.
    NoAliasTarget,
    /// The name is in a private zone, and the client in none of its networks.
    PrivateZone,
    /// No prepared query has the name or id, and no template matches it.
    NoSuchQuery,
    /// The name is the id of a template, or the template cannot be filled in with it.
    UnusableTemplate,
    /// The token with which this node answers DNS does not exist, so it knows of no name.
    UnknownToken,
}

impl Absence {
    /// The text for people: a clause in ASCII, without a full stop.
    pub const fn text(self) -> &'static str {
        match self {
            Absence::NoSuchService => "no instance is registered under this name",
            Absence::NoSuchTag => "no instance has this tag",
            Absence::NoSuchPort => "no instance has a port of this name",
            Absence::NotOnNode => "not registered on this node",
            Absence::NoSuchNode => "no node has this name",
            Absence::NoSuchDatacenter => "no such datacenter",
            Absence::OnlyBelow => "only names below this one have records",
            Absence::NoSuchForm => "names of this form mean nothing here",
            Absence::ForeignZone => "not a name of this zone, and there are no recursors",
            Absence::Forwarded => "not a name of this zone; recursors answer it",
            Absence::Nameless => "the service has an empty name",
            Absence::NoSuchAddress => "no node or service has this address",
            Absence::NoIpv4 => "none of its addresses is IPv4",
            Absence::NoIpv6 => "none of its addresses is IPv6",
            Absence::NoAddress => "it has no address",
            Absence::NoHostName => "none of its addresses is a host name",
            Absence::NoSuchType => "no records of this type",
            Absence::OnlyAddresses => "it has only addresses; names of SRV records begin with _",
            Absence::OnlyServices => "it has only SRV records",
            Absence::NoTransfer => "the zone is not transferred",
            Absence::NoVirtualAddress => "it has no virtual address",
            Absence::NoNameServer => "no server has a name that DNS can carry",
            Absence::Unreachable => "the catalog was not reached in time",
            Absence::NotReady => "no source has read the cluster yet",
            Absence::NoAliasTarget => "no such address was found for the target of its alias",
            Absence::NoSuchQuery => "no prepared query has this name",
            Absence::UnusableTemplate => "its query is a template that cannot use this name",
            Absence::UnknownToken => "the token of DNS does not exist or has expired",
            Absence::PrivateZone => "its zone is private, and the client is in none of its VPCs",
        }
    }

    /// The text for a reader from whom ACLs may hide services or nodes. It is the same whether or not they do.
    pub const fn text_if(self, may_hide: bool) -> &'static str {
        match self {
            _ if !may_hide => self.text(),
            Absence::NoSuchService => "no instance is visible under this name; ACLs may hide it",
            Absence::NoSuchTag => "no visible instance has this tag; ACLs may hide it",
            Absence::NoSuchPort => "no visible instance has this port; ACLs may hide it",
            Absence::NotOnNode => "not visible on this node; ACLs may hide it",
            Absence::NoSuchNode => "no visible node has this name; ACLs may hide it",
            Absence::NoSuchAddress => "nothing visible has this address; ACLs may hide it",
            Absence::NoVirtualAddress => "no virtual address is visible; ACLs may hide it",
            Absence::NoNameServer => "no server is visible; ACLs may hide it",
            _ => self.text(),
        }
    }

    /// The name for programs.
    pub const fn name(self) -> &'static str {
        match self {
            Absence::NoSuchService => "no_such_service",
            Absence::NoSuchTag => "no_such_tag",
            Absence::NoSuchPort => "no_such_port",
            Absence::NotOnNode => "not_on_node",
            Absence::NoSuchNode => "no_such_node",
            Absence::NoSuchDatacenter => "no_such_datacenter",
            Absence::OnlyBelow => "only_below",
            Absence::NoSuchForm => "no_such_form",
            Absence::ForeignZone => "foreign_zone",
            Absence::Forwarded => "forwarded",
            Absence::Nameless => "nameless",
            Absence::NoSuchAddress => "no_such_address",
            Absence::NoIpv4 => "no_ipv4",
            Absence::NoIpv6 => "no_ipv6",
            Absence::NoAddress => "no_address",
            Absence::NoHostName => "no_host_name",
            Absence::NoSuchType => "no_such_type",
            Absence::OnlyAddresses => "only_addresses",
            Absence::OnlyServices => "only_services",
            Absence::NoTransfer => "no_transfer",
            Absence::NoVirtualAddress => "no_virtual_address",
            Absence::NoNameServer => "no_name_server",
            Absence::Unreachable => "unreachable",
            Absence::NotReady => "not_ready",
            Absence::NoAliasTarget => "no_alias_target",
            Absence::NoSuchQuery => "no_such_query",
            Absence::UnusableTemplate => "unusable_template",
            Absence::PrivateZone => "private_zone",
            Absence::UnknownToken => "unknown_token",
        }
    }
}
