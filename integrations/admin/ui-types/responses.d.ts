// The responses of the agent, as far as the web page reads them.
//
// `make check` compares the page with these types, and `check.js` compares the types with a running agent. So a field
// that is renamed on only one side fails a check. For `check.js`, keep to interfaces with one field on each line.

declare namespace Api {
  /** The response for each path below `/v1/`. The page reads the status 404 as `null`. */
  interface Reads {
    "acl/policies": Policy[];
    "acl/policy/": Policy | null;
    "acl/roles": Role[];
    "acl/tokens": Token[];
    "agent/members": Member[];
    "catalog/datacenters": string[];
    /** With `?keys`, only the names. */
    "kv/": KeyEntry[] | string[] | null;
    "rutter/doctor": Doctor;
    "rutter/health": Health;
    "rutter/history": History;
    "rutter/instances": Instances;
    "rutter/labels/": LabelList;
    "rutter/overview/": Overview;
    "rutter/sinks": Sink[];
    "rutter/sources": Source[];
    "rutter/trend": Trend;
    "rutter/why/": Why;
    "session/list": Session[];
    "session/node/": Session[];
    "status/leader": string;
  }

  // Access control

  interface Token extends Grants {
    AccessorID: string;
    SecretID: string;
    Description: string;
    Roles?: Link[];
    Local: boolean;
    AuthMethod?: string;
    CreateTime: string;
    ExpirationTime?: string;
    ModifyIndex: number;
  }

  interface Role extends Grants {
    ID: string;
    Name: string;
    Description: string;
    ModifyIndex: number;
  }

  interface Policy {
    ID: string;
    Name: string;
    Description: string;
    /** Absent in a list. */
    Rules?: string;
    Datacenters?: string[] | null;
    ModifyIndex: number;
  }

  interface Grants {
    Policies?: Link[];
    ServiceIdentities?: ServiceIdentity[];
    NodeIdentities?: NodeIdentity[];
    TemplatedPolicies?: TemplatedPolicy[];
  }

  interface Link {
    ID: string;
    Name: string;
  }

  interface ServiceIdentity {
    ServiceName: string;
  }

  interface NodeIdentity {
    NodeName: string;
  }

  interface TemplatedPolicy {
    TemplateName: string;
    TemplateVariables?: TemplateVariables;
  }

  interface TemplateVariables {
    name: string;
  }

  // The cluster

  interface Member {
    Name: string;
    Addr: string;
    Status: number;
    Tags: MemberTags;
  }

  interface MemberTags {
    role: string;
    port?: string;
  }

  interface Health {
    FailureTolerance: number;
    Findings: HealthFinding[];
  }

  interface HealthFinding {
    Text: string;
  }

  interface Source {
    Kind: string;
    Name: string;
    Owner: string;
    State: string;
    RunsOn?: string;
    AgeSeconds: number | null;
    InCatalog: number;
    Held: number;
    Complaints: Diagnostic[];
  }

  interface Sink {
    Kind: string;
    Name: string;
    State: string;
    Index: number | null;
    BehindSeconds: number | null;
    Complaints: Diagnostic[];
  }

  interface Diagnostic {
    Cause: string;
    Count: number;
    Details: string[];
  }

  interface Doctor {
    Problems: number;
    Notes: number;
    Skipped: string[];
    Findings: Finding[];
  }

  interface Finding {
    Severity: string;
    Kind: string;
    Service: string;
    Node: string;
    Instance: string;
    Text: string;
    Advice: string;
  }

  // The lists of services and nodes

  interface Overview {
    Index: number;
    KnownLeader: boolean;
    AgeSeconds: number;
    IsWhole: boolean;
    /** See `Row` in `lists.js`. A removed row has only its name. */
    Rows: unknown[][];
  }

  interface LabelList {
    /** For a search, only the names that match. */
    Rows: Labels[] | string[];
  }

  interface Labels {
    Name: string;
    Tags: string[];
    MoreTags: number;
    Meta: string[];
    Sources: string[];
  }

  // Instances

  interface Instances {
    Node?: Node;
    Rows: Instance[];
    More: number;
  }

  interface Node {
    ID: string;
    Address: string;
    Datacenter: string;
    TaggedAddresses: Record<string, string> | null;
    Meta: Record<string, string> | null;
    Checks: Check[];
    MoreChecks: number;
  }

  interface Instance extends Endpoint {
    ID: string;
    Node: string;
    Service: string;
    Tags: string[];
    Meta: Record<string, string>;
    Owner: string;
    /** The numbers of passing, warning and critical checks. */
    Checks: number[];
    Withheld?: Withheld;
    /** Only if the request names the instance. */
    Details?: Details;
  }

  interface Endpoint {
    Address: string;
    Port: number;
  }

  interface Withheld {
    Name: string;
    Text: string;
    Output?: string;
  }

  interface Details {
    Service: Registration;
    Registered: Trace;
    Checks: Check[];
    MoreChecks: number;
  }

  interface Registration {
    Kind?: string;
    SocketPath?: string;
    TaggedAddresses?: Record<string, Endpoint> | null;
    Ports?: NamedPort[] | null;
    Weights?: Weights;
  }

  interface NamedPort {
    Name: string;
    Port: number;
  }

  interface Weights {
    Passing: number;
    Warning: number;
  }

  interface CheckState {
    CheckID: string;
    Status: string;
    Owner: string;
  }

  interface Check extends CheckState {
    Name: string;
    Type: string;
    Interval: string;
    ServiceID: string;
    Notes: string;
    Output: string;
  }

  // Why a service or a node is served or not

  interface Why {
    Kind: string;
    Name: string;
    Node: string;
    Agent?: string;
    Owner?: string;
    Absence?: Absence;
    Nearest?: string;
    Registered?: Trace;
    Checks?: CheckState[];
    Denied?: Denied[];
    DeniedToProxies?: DeniedToProxy[];
    Warnings?: string[];
    Doors: Protocol[];
    Instances: ExplainedInstance[];
    Unsynced: ExplainedInstance[];
    MoreUnsynced?: number;
    Gone: Gone[];
  }

  interface Absence {
    Text: string;
  }

  interface Denied {
    Protocol: string;
    Right: string;
    Reason: string;
  }

  interface DeniedToProxy {
    Sink: string;
    Right: string;
    Reason: string;
  }

  interface Protocol {
    Door: string;
    Asked: string;
    Served: number;
    Instances: number;
    Reason?: string;
  }

  interface ExplainedInstance extends Endpoint {
    ID: string;
    Node: string;
    Service: string;
    Tags: string[];
    Owner: string;
    Held?: Hold;
    Verdicts: Verdict[];
  }

  interface Hold {
    Text: string;
  }

  interface Verdict {
    Door: string;
    Causes: Cause[];
  }

  interface Cause {
    Name: string;
    Text: string;
    Output?: string;
    Remedy?: string;
    Requests?: RemedyRequest[];
  }

  interface RemedyRequest {
    Method: string;
    Path: string;
    Body?: unknown;
    Node?: string;
  }

  interface Gone {
    ID: string;
    Node: string;
    Removed: Trace;
  }

  // History

  /** Who made a change. Only the index is known of a change from before the history. */
  interface Trace {
    Index: number;
    Time?: string;
    Actor?: string;
    ActorDescription?: string;
    Door?: string;
    Remote?: string;
  }

  interface History {
    Index: number;
    OldestIndex: number;
    OldestTime: string;
    More: boolean;
    Rows: Change[];
  }

  interface Change extends Trace {
    Time: string;
    Action: string;
    Kind: string;
    Name: string;
    Service?: string;
    Node?: string;
    Fields: ChangedField[];
  }

  interface ChangedField {
    Name: string;
    Before: string | null;
    After: string | null;
  }

  interface Trend {
    Index: number;
    Time: number;
    /** See `Point` in `trend.js`. */
    Rows: [number, number, number[]][];
  }

  // Keys and sessions

  interface KeyEntry {
    Value: string | null;
    Flags: number;
    Session?: string;
    ModifyIndex: number;
  }

  interface Session {
    ID: string;
    Name: string;
    Node: string;
    TTL: string;
    Behavior: string;
    LockDelay: number;
    NodeChecks: string[] | null;
    ServiceChecks: SessionCheck[] | null;
  }

  interface SessionCheck {
    ID: string;
  }
}
