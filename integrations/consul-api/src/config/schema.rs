//! The fields of each kind of config entry, in the order in which Consul returns them.
//!
//! Clients decode responses into structures with these fields and compare them with what they wrote, so types and
//! omissions are Consul's. The fields of Consul Enterprise that its community edition rejects are not here.
//!
//! Source: Consul 1.21, "Configuration entries" and its package `structs`; for newer fields, its Go client 1.35.

use Type::{
    Always, Any, Bool, DurationText, Embedded, Int, List, Map, Nanos, Newer, Percent, Pointer,
    Text, Uint, Uint32,
};

/// The type of a field. A field with the zero value of its type is omitted, unless it is a structure.
#[derive(Debug, Clone, Copy)]
pub enum Type {
    /// A text.
    Text,
    /// A boolean.
    Bool,
    /// An integer.
    Int,
    /// An integer that is not negative.
    Uint,
    /// The same with 32 bits.
    Uint32,
    /// A number that is rounded to two decimals.
    Percent,
    /// A duration that is returned in nanoseconds.
    Nanos,
    /// A duration that is returned as text.
    DurationText,
    /// Any JSON.
    Any,
    /// A list.
    List(&'static Type),
    /// A map with texts as keys.
    Map(&'static Type),
    /// The place of the fields of Consul Enterprise in a structure. It counts only for the hash.
    Embedded,
    /// A structure with its name in Go, and its fields.
    Struct(&'static str, &'static [(&'static str, Type)]),
    /// A value that is omitted only if it was not given.
    Pointer(&'static Type),
    /// The same for a field that Consul 1.21 lacks. Unless it is given, it does not change the hash either.
    Newer(&'static Type),
    /// A value that is never omitted.
    Always(&'static Type),
}

macro_rules! structures {
    ($($name:ident = $go:ident { $($field:ident: $type:expr),* })*) => {$(
        pub(in crate) const $name: Type = Type::Struct(stringify!($go), &[$((stringify!($field), $type)),*]);
    )*};
}

/// The kinds with their fields, without `Hash` and the indexes.
pub const KINDS: &[(&str, Type)] = &[
    ("api-gateway", API_GATEWAY),
    ("bound-api-gateway", BOUND_API_GATEWAY),
    ("exported-services", EXPORTED_SERVICES),
    ("file-system-certificate", FILE_SYSTEM_CERTIFICATE),
    ("http-route", HTTP_ROUTE),
    ("ingress-gateway", INGRESS_GATEWAY),
    ("inline-certificate", INLINE_CERTIFICATE),
    ("jwt-provider", JWT_PROVIDER),
    ("mesh", MESH),
    ("proxy-defaults", PROXY_DEFAULTS),
    ("sameness-group", SAMENESS_GROUP),
    ("service-defaults", SERVICE_DEFAULTS),
    ("service-intentions", SERVICE_INTENTIONS),
    ("service-resolver", SERVICE_RESOLVER),
    ("service-router", SERVICE_ROUTER),
    ("service-splitter", SERVICE_SPLITTER),
    ("tcp-route", TCP_ROUTE),
    ("terminating-gateway", TERMINATING_GATEWAY),
];

structures! {
    SERVICE_DEFAULTS = ServiceConfigEntry {
        Kind: Always(&Text), Name: Always(&Text), Protocol: Always(&Text), Mode: Text,
        TransparentProxy: TRANSPARENT_PROXY, MutualTLSMode: Text, MeshGateway: MESH_GATEWAY,
        Expose: EXPOSE, ExternalSNI: Text, UpstreamConfig: Pointer(&UPSTREAMS),
        Destination: Pointer(&DESTINATION), MaxInboundConnections: Int, LocalConnectTimeoutMs: Int,
        LocalRequestTimeoutMs: Int, BalanceInboundConnections: Text,
        RateLimits: Pointer(&RATE_LIMITS), EnvoyExtensions: List(&ENVOY_EXTENSION),
        Meta: Map(&Text), EnterpriseMeta: Embedded, MaxRequestHeadersKB: Pointer(&Uint32)
    }
    PROXY_DEFAULTS = ProxyConfigEntry {
        Kind: Always(&Text), Name: Always(&Text), Config: Always(&Map(&Any)), Mode: Text,
        TransparentProxy: TRANSPARENT_PROXY, MutualTLSMode: Text, MeshGateway: MESH_GATEWAY,
        Expose: EXPOSE, AccessLogs: ACCESS_LOGS, EnvoyExtensions: List(&ENVOY_EXTENSION),
        FailoverPolicy: Pointer(&RESOLVER_FAILOVER_POLICY),
        PrioritizeByLocality: Pointer(&RESOLVER_PRIORITIZE_BY_LOCALITY), Meta: Map(&Text),
        EnterpriseMeta: Embedded
    }
    SERVICE_ROUTER = ServiceRouterConfigEntry {
        Kind: Always(&Text), Name: Always(&Text), Routes: Always(&List(&SERVICE_ROUTE)),
        Meta: Map(&Text), EnterpriseMeta: Embedded
    }
    SERVICE_SPLITTER = ServiceSplitterConfigEntry {
        Kind: Always(&Text), Name: Always(&Text), Splits: Always(&List(&SERVICE_SPLIT)),
        Meta: Map(&Text), EnterpriseMeta: Embedded
    }
    SERVICE_RESOLVER = ServiceResolverConfigEntry {
        Kind: Always(&Text), Name: Always(&Text), DefaultSubset: Text,
        Subsets: Map(&RESOLVER_SUBSET), Redirect: Pointer(&RESOLVER_REDIRECT),
        Failover: Map(&RESOLVER_FAILOVER),
        PrioritizeByLocality: Pointer(&RESOLVER_PRIORITIZE_BY_LOCALITY),
        ConnectTimeout: DurationText, RequestTimeout: DurationText,
        LoadBalancer: Pointer(&LOAD_BALANCER), Meta: Map(&Text), EnterpriseMeta: Embedded
    }
    INGRESS_GATEWAY = IngressGatewayConfigEntry {
        Kind: Always(&Text), Name: Always(&Text), TLS: GATEWAY_TLS,
        Listeners: Always(&List(&INGRESS_LISTENER)), Defaults: Pointer(&INGRESS_DEFAULTS),
        Meta: Map(&Text), EnterpriseMeta: Embedded
    }
    TERMINATING_GATEWAY = TerminatingGatewayConfigEntry {
        Kind: Always(&Text), Name: Always(&Text), Services: Always(&List(&LINKED_SERVICE)),
        Meta: Map(&Text), EnterpriseMeta: Embedded,
        CredentialInjection: Newer(&CREDENTIAL_INJECTION)
    }
    SERVICE_INTENTIONS = ServiceIntentionsConfigEntry {
        Kind: Always(&Text), Name: Always(&Text), Sources: Always(&List(&SOURCE_INTENTION)),
        JWT: Pointer(&INTENTION_JWT_REQUIREMENT), Meta: Map(&Text), EnterpriseMeta: Embedded
    }
    MESH = MeshConfigEntry {
        TransparentProxy: TRANSPARENT_PROXY_MESH, AllowEnablingPermissiveMutualTLS: Bool,
        ValidateClusters: Bool, TLS: Pointer(&MESH_TLS), HTTP: Pointer(&MESH_HTTP),
        Peering: Pointer(&PEERING_MESH), Meta: Map(&Text), EnterpriseMeta: Embedded
    }
    EXPORTED_SERVICES = ExportedServicesConfigEntry {
        Name: Always(&Text), Services: List(&EXPORTED_SERVICE), Meta: Map(&Text),
        EnterpriseMeta: Embedded
    }
    SAMENESS_GROUP = SamenessGroupConfigEntry {
        Name: Always(&Text), DefaultForFailover: Bool, IncludeLocal: Bool,
        Members: Always(&List(&SAMENESS_GROUP_MEMBER)), Meta: Map(&Text), EnterpriseMeta: Embedded
    }
    API_GATEWAY = APIGatewayConfigEntry {
        Kind: Always(&Text), Name: Always(&Text), Listeners: Always(&List(&API_GATEWAY_LISTENER)),
        Status: STATUS, Meta: Map(&Text), EnterpriseMeta: Embedded,
        TLS: Newer(&GATEWAY_TLS),
        Defaults: Newer(&UPSTREAM_LIMITS),
        ExtAuthz: Newer(&GATEWAY_EXT_AUTHZ)
    }
    BOUND_API_GATEWAY = BoundAPIGatewayConfigEntry {
        Kind: Always(&Text), Name: Always(&Text),
        Listeners: Always(&List(&BOUND_API_GATEWAY_LISTENER)),
        Services: Always(&Map(&List(&RESOURCE_REFERENCE))), Meta: Map(&Text),
        EnterpriseMeta: Embedded
    }
    HTTP_ROUTE = HTTPRouteConfigEntry {
        Kind: Always(&Text), Name: Always(&Text), Parents: Always(&List(&RESOURCE_REFERENCE)),
        Rules: Always(&List(&HTTP_ROUTE_RULE)), Hostnames: Always(&List(&Text)), Meta: Map(&Text),
        Status: STATUS, EnterpriseMeta: Embedded
    }
    TCP_ROUTE = TCPRouteConfigEntry {
        Kind: Always(&Text), Name: Always(&Text), Parents: Always(&List(&RESOURCE_REFERENCE)),
        Services: Always(&List(&TCP_SERVICE)), Meta: Map(&Text), Status: STATUS,
        EnterpriseMeta: Embedded
    }
    INLINE_CERTIFICATE = InlineCertificateConfigEntry {
        Kind: Always(&Text), Name: Always(&Text), Certificate: Always(&Text),
        PrivateKey: Always(&Text), Meta: Map(&Text), EnterpriseMeta: Embedded
    }
    FILE_SYSTEM_CERTIFICATE = FileSystemCertificateConfigEntry {
        Kind: Always(&Text), Name: Always(&Text), Certificate: Always(&Text),
        PrivateKey: Always(&Text), Meta: Map(&Text), EnterpriseMeta: Embedded
    }
    JWT_PROVIDER = JWTProviderConfigEntry {
        Kind: Text, Name: Text, JSONWebKeySet: Pointer(&KEY_SET), Issuer: Text,
        Audiences: List(&Text), Locations: List(&JWT_LOCATION),
        Forwarding: Pointer(&JWT_FORWARDING), ClockSkewSeconds: Int,
        CacheConfig: Pointer(&JWT_CACHE), Meta: Map(&Text), EnterpriseMeta: Embedded
    }
    TRANSPARENT_PROXY = TransparentProxyConfig { OutboundListenerPort: Int, DialedDirectly: Bool }
    MESH_GATEWAY = MeshGatewayConfig { Mode: Text }
    EXPOSE = ExposeConfig { Checks: Bool, Paths: List(&EXPOSE_PATH) }
    UPSTREAMS = UpstreamConfiguration { Overrides: List(&UPSTREAM), Defaults: Pointer(&UPSTREAM) }
    DESTINATION = DestinationConfig { Addresses: List(&Text), Port: Int }
    RATE_LIMITS = RateLimits { InstanceLevel: INSTANCE_LEVEL_RATE_LIMITS }
    ENVOY_EXTENSION = EnvoyExtension {
        Name: Always(&Text), Required: Always(&Bool), Arguments: Always(&Map(&Any)),
        ConsulVersion: Always(&Text), EnvoyVersion: Always(&Text)
    }
    ACCESS_LOGS = AccessLogsConfig {
        Enabled: Bool, DisableListenerLogs: Bool, Type: Text, Path: Text, JSONFormat: Text,
        TextFormat: Text
    }
    RESOLVER_FAILOVER_POLICY = ServiceResolverFailoverPolicy { Mode: Text, Regions: List(&Text) }
    RESOLVER_PRIORITIZE_BY_LOCALITY = ServiceResolverPrioritizeByLocality { Mode: Text }
    SERVICE_ROUTE = ServiceRoute {
        Match: Pointer(&ROUTE_MATCH), Destination: Pointer(&ROUTE_DESTINATION)
    }
    SERVICE_SPLIT = ServiceSplit {
        Weight: Always(&Percent), Service: Text, ServiceSubset: Text, Namespace: Text,
        Partition: Text, RequestHeaders: Pointer(&HTTP_HEADER_MODIFIERS),
        ResponseHeaders: Pointer(&HTTP_HEADER_MODIFIERS)
    }
    RESOLVER_SUBSET = ServiceResolverSubset { Filter: Text, OnlyPassing: Bool }
    RESOLVER_REDIRECT = ServiceResolverRedirect {
        Service: Text, ServiceSubset: Text, Namespace: Text, Partition: Text, Datacenter: Text,
        Peer: Text, SamenessGroup: Text
    }
    RESOLVER_FAILOVER = ServiceResolverFailover {
        Service: Text, ServiceSubset: Text, Namespace: Text, Datacenters: List(&Text),
        Targets: List(&RESOLVER_FAILOVER_TARGET), Policy: Pointer(&RESOLVER_FAILOVER_POLICY),
        SamenessGroup: Text
    }
    LOAD_BALANCER = LoadBalancer {
        Policy: Text, RingHashConfig: Pointer(&RING_HASH),
        LeastRequestConfig: Pointer(&LEAST_REQUEST), HashPolicies: List(&HASH_POLICY)
    }
    GATEWAY_TLS = GatewayTLSConfig {
        Enabled: Always(&Bool), SDS: Pointer(&SDS), TLSMinVersion: Text, TLSMaxVersion: Text,
        CipherSuites: List(&Text)
    }
    INGRESS_LISTENER = IngressListener {
        Port: Always(&Int), Protocol: Always(&Text), TLS: Pointer(&GATEWAY_TLS),
        Services: Always(&List(&INGRESS_SERVICE))
    }
    INGRESS_DEFAULTS = IngressServiceConfig {
        MaxConnections: Always(&Uint32), MaxPendingRequests: Always(&Uint32),
        MaxConcurrentRequests: Always(&Uint32), PassiveHealthCheck: Pointer(&PASSIVE_HEALTH_CHECK)
    }
    LINKED_SERVICE = LinkedService {
        Name: Text, CAFile: Text, CertFile: Text, KeyFile: Text, SNI: Text,
        DisableAutoHostRewrite: Bool, EnterpriseMeta: Embedded,
        Credential: Newer(&CREDENTIAL)
    }
    SOURCE_INTENTION = SourceIntention {
        Name: Always(&Text), Action: Text, Permissions: List(&INTENTION_PERMISSION),
        Precedence: Always(&Int), LegacyID: Text, Type: Always(&Text), Description: Text,
        LegacyMeta: Map(&Text), LegacyCreateTime: Pointer(&Text), LegacyUpdateTime: Pointer(&Text),
        EnterpriseMeta: Embedded, Peer: Text, SamenessGroup: Text
    }
    INTENTION_JWT_REQUIREMENT = IntentionJWTRequirement { Providers: List(&INTENTION_JWT_PROVIDER) }
    TRANSPARENT_PROXY_MESH = TransparentProxyMeshConfig { MeshDestinationsOnly: Always(&Bool) }
    MESH_TLS = MeshTLSConfig {
        Incoming: Pointer(&MESH_DIRECTIONAL_TLS), Outgoing: Pointer(&MESH_DIRECTIONAL_TLS)
    }
    MESH_HTTP = MeshHTTPConfig {
        SanitizeXForwardedClientCert: Always(&Bool), Incoming: Pointer(&MESH_DIRECTIONAL_HTTP)
    }
    PEERING_MESH = PeeringMeshConfig { PeerThroughMeshGateways: Always(&Bool) }
    EXPORTED_SERVICE = ExportedService {
        Name: Always(&Text), Namespace: Text, Consumers: List(&SERVICE_CONSUMER)
    }
    SAMENESS_GROUP_MEMBER = SamenessGroupMember { Partition: Text, Peer: Text }
    API_GATEWAY_LISTENER = APIGatewayListener {
        Name: Always(&Text), Hostname: Always(&Text), Port: Always(&Int), Protocol: Always(&Text),
        TLS: LISTENER_TLS, Override: Pointer(&API_GATEWAY_POLICY),
        Default: Pointer(&API_GATEWAY_POLICY), MaxRequestHeadersKB: Pointer(&Uint32)
    }
    STATUS = Status { Conditions: Always(&List(&CONDITION)) }
    BOUND_API_GATEWAY_LISTENER = BoundAPIGatewayListener {
        Name: Always(&Text), Routes: Always(&List(&RESOURCE_REFERENCE)),
        Certificates: Always(&List(&RESOURCE_REFERENCE))
    }
    RESOURCE_REFERENCE = ResourceReference {
        Kind: Always(&Text), Name: Always(&Text), SectionName: Always(&Text),
        EnterpriseMeta: Embedded
    }
    HTTP_ROUTE_RULE = HTTPRouteRule {
        Filters: HTTP_FILTERS, ResponseFilters: HTTP_RESPONSE_FILTERS,
        Matches: Always(&List(&HTTP_MATCH)), Services: Always(&List(&HTTP_SERVICE))
    }
    TCP_SERVICE = TCPService {
        Name: Always(&Text), EnterpriseMeta: Embedded,
        TLS: Newer(&GATEWAY_SERVICE_TLS),
        Limits: Newer(&UPSTREAM_LIMITS)
    }
    KEY_SET = JSONWebKeySet { Local: Pointer(&LOCAL_JWKS), Remote: Pointer(&REMOTE_JWKS) }
    JWT_LOCATION = JWTLocation {
        Header: Pointer(&JWT_LOCATION_HEADER), QueryParam: Pointer(&JWT_LOCATION_QUERY_PARAM),
        Cookie: Pointer(&JWT_LOCATION_COOKIE)
    }
    JWT_FORWARDING = JWTForwardingConfig {
        HeaderName: Text, PadForwardPayloadHeader: Always(&Bool)
    }
    JWT_CACHE = JWTCacheConfig { Size: Int }
    EXPOSE_PATH = ExposePath {
        ListenerPort: Int, Path: Text, LocalPathPort: Int, Protocol: Text, ParsedFromCheck: Bool
    }
    UPSTREAM = UpstreamConfig {
        Name: Text, EnterpriseMeta: Embedded, Peer: Always(&Text), EnvoyListenerJSON: Text,
        EnvoyClusterJSON: Text, Protocol: Text, ConnectTimeoutMs: Int,
        Limits: Pointer(&UPSTREAM_LIMITS), PassiveHealthCheck: Pointer(&PASSIVE_HEALTH_CHECK),
        MeshGateway: MESH_GATEWAY, BalanceOutboundConnections: Text
    }
    INSTANCE_LEVEL_RATE_LIMITS = InstanceLevelRateLimits {
        RequestsPerSecond: Always(&Int), RequestsMaxBurst: Always(&Int),
        Routes: Always(&List(&INSTANCE_LEVEL_ROUTE_RATE_LIMITS))
    }
    ROUTE_MATCH = ServiceRouteMatch { HTTP: Pointer(&ROUTE_HTTP_MATCH) }
    ROUTE_DESTINATION = ServiceRouteDestination {
        Service: Text, ServiceSubset: Text, Namespace: Text, Partition: Text, PrefixRewrite: Text,
        RequestTimeout: DurationText, IdleTimeout: DurationText, NumRetries: Uint32,
        RetryOnConnectFailure: Bool, RetryOn: List(&Text), RetryOnStatusCodes: List(&Uint32),
        RequestHeaders: Pointer(&HTTP_HEADER_MODIFIERS),
        ResponseHeaders: Pointer(&HTTP_HEADER_MODIFIERS)
    }
    HTTP_HEADER_MODIFIERS = HTTPHeaderModifiers {
        Add: Map(&Text), Set: Map(&Text), Remove: List(&Text)
    }
    RESOLVER_FAILOVER_TARGET = ServiceResolverFailoverTarget {
        Service: Text, ServiceSubset: Text, Partition: Text, Namespace: Text, Datacenter: Text,
        Peer: Text
    }
    RING_HASH = RingHashConfig { MinimumRingSize: Uint, MaximumRingSize: Uint }
    LEAST_REQUEST = LeastRequestConfig { ChoiceCount: Uint32 }
    HASH_POLICY = HashPolicy {
        Field: Text, FieldValue: Text, CookieConfig: Pointer(&COOKIE), SourceIP: Bool,
        Terminal: Bool
    }
    SDS = GatewayTLSSDSConfig { ClusterName: Text, CertResource: Text }
    INGRESS_SERVICE = IngressService {
        Name: Always(&Text), Hosts: Always(&List(&Text)), TLS: Pointer(&GATEWAY_SERVICE_TLS),
        RequestHeaders: Pointer(&HTTP_HEADER_MODIFIERS),
        ResponseHeaders: Pointer(&HTTP_HEADER_MODIFIERS), MaxConnections: Uint32,
        MaxPendingRequests: Uint32, MaxConcurrentRequests: Uint32,
        PassiveHealthCheck: Pointer(&PASSIVE_HEALTH_CHECK), Meta: Map(&Text),
        EnterpriseMeta: Embedded
    }
    PASSIVE_HEALTH_CHECK = PassiveHealthCheck {
        Interval: Nanos, MaxFailures: Uint32, EnforcingConsecutive5xx: Pointer(&Uint32),
        MaxEjectionPercent: Pointer(&Uint32), BaseEjectionTime: Pointer(&Nanos),
        EnforcingConsecutiveGatewayFailure: Newer(&Uint32),
        Consecutive5xx: Newer(&Uint32),
        ConsecutiveGatewayFailure: Newer(&Uint32)
    }
    INTENTION_PERMISSION = IntentionPermission {
        Action: Always(&Text), HTTP: Pointer(&INTENTION_HTTP_PERMISSION),
        JWT: Pointer(&INTENTION_JWT_REQUIREMENT)
    }
    INTENTION_JWT_PROVIDER = IntentionJWTProvider {
        Name: Text, VerifyClaims: List(&INTENTION_JWT_CLAIM_VERIFICATION)
    }
    MESH_DIRECTIONAL_TLS = MeshDirectionalTLSConfig {
        TLSMinVersion: Text, TLSMaxVersion: Text, CipherSuites: List(&Text),
        ECDHCurves: Newer(&List(&Text))
    }
    MESH_DIRECTIONAL_HTTP = MeshDirectionalHTTPConfig {
        RequestNormalization: Pointer(&REQUEST_NORMALIZATION_MESH)
    }
    CREDENTIAL_INJECTION = GatewayCredentialInjection { UDSPath: Text, MessageTimeout: Text }
    CREDENTIAL = GatewayServiceCredential { Mode: Text, BindingID: Text }
    GATEWAY_EXT_AUTHZ = APIGatewayExtAuthz { Enabled: Always(&Bool) }
    ROUTE_EXT_AUTHZ = HTTPRouteExtAuthzFilter { Enabled: Always(&Bool) }
    EXT_PROC = ExtProcFilter { StatPrefix: Text, Mode: Text, Overrides: Pointer(&EXT_PROC_OVERRIDES) }
    EXT_PROC_OVERRIDES = ExtProcOverrides {
        Processing: Pointer(&EXT_PROC_PROCESSING), GRPCInitialMetadata: List(&EXT_PROC_METADATA)
    }
    EXT_PROC_METADATA = ExtProcMetadataKV { Key: Text, Value: Text }
    EXT_PROC_PROCESSING = ExtProcProcessing {
        Request: Pointer(&EXT_PROC_DIRECTION), Response: Pointer(&EXT_PROC_DIRECTION)
    }
    EXT_PROC_DIRECTION = ExtProcProcessingDirection {
        HeadersMode: Text, BodyMode: Text, TrailersMode: Text, MaxBodyBytes: Int
    }
    SERVICE_CONSUMER = ServiceConsumer { Partition: Text, Peer: Text, SamenessGroup: Text }
    LISTENER_TLS = APIGatewayTLSConfiguration {
        Certificates: Always(&List(&RESOURCE_REFERENCE)), MaxVersion: Always(&Text),
        MinVersion: Always(&Text), CipherSuites: Always(&List(&Text)),
        SDS: Newer(&SDS)
    }
    API_GATEWAY_POLICY = APIGatewayPolicy { JWT: Pointer(&API_GATEWAY_JWT_REQUIREMENT) }
    CONDITION = Condition {
        Type: Always(&Text), Status: Always(&Text), Reason: Always(&Text), Message: Always(&Text),
        Resource: Always(&Pointer(&RESOURCE_REFERENCE)), LastTransitionTime: Always(&Pointer(&Text))
    }
    HTTP_FILTERS = HTTPFilters {
        Headers: Always(&List(&HTTP_HEADER_FILTER)), URLRewrite: Always(&Pointer(&URL_REWRITE)),
        RetryFilter: Always(&Pointer(&RETRY_FILTER)),
        TimeoutFilter: Always(&Pointer(&TIMEOUT_FILTER)), JWT: Always(&Pointer(&JWT_FILTER)),
        ExtProc: Newer(&List(&EXT_PROC)),
        ExtAuthz: Newer(&ROUTE_EXT_AUTHZ)
    }
    HTTP_RESPONSE_FILTERS = HTTPResponseFilters { Headers: Always(&List(&HTTP_HEADER_FILTER)) }
    HTTP_MATCH = HTTPMatch {
        Headers: Always(&List(&HTTP_HEADER_MATCH)), Method: Always(&Text), Path: HTTP_PATH_MATCH,
        Query: Always(&List(&HTTP_QUERY_MATCH))
    }
    HTTP_SERVICE = HTTPService {
        Name: Always(&Text), Weight: Always(&Int), Filters: HTTP_FILTERS,
        ResponseFilters: HTTP_RESPONSE_FILTERS, EnterpriseMeta: Embedded,
        TLS: Newer(&GATEWAY_SERVICE_TLS),
        Limits: Newer(&UPSTREAM_LIMITS)
    }
    LOCAL_JWKS = LocalJWKS { JWKS: Text, Filename: Text }
    REMOTE_JWKS = RemoteJWKS {
        URI: Text, RequestTimeoutMs: Int, CacheDuration: Nanos, FetchAsynchronously: Bool,
        UseSNI: Bool, RetryPolicy: Pointer(&JWKS_RETRY_POLICY), JWKSCluster: Pointer(&JWKS_CLUSTER)
    }
    JWT_LOCATION_HEADER = JWTLocationHeader { Name: Text, ValuePrefix: Text, Forward: Bool }
    JWT_LOCATION_QUERY_PARAM = JWTLocationQueryParam { Name: Text }
    JWT_LOCATION_COOKIE = JWTLocationCookie { Name: Text }
    UPSTREAM_LIMITS = UpstreamLimits {
        MaxConnections: Pointer(&Int), MaxPendingRequests: Pointer(&Int),
        MaxConcurrentRequests: Pointer(&Int),
        PassiveHealthCheck: Newer(&PASSIVE_HEALTH_CHECK)
    }
    INSTANCE_LEVEL_ROUTE_RATE_LIMITS = InstanceLevelRouteRateLimits {
        PathExact: Always(&Text), PathPrefix: Always(&Text), PathRegex: Always(&Text),
        RequestsPerSecond: Always(&Int), RequestsMaxBurst: Always(&Int)
    }
    ROUTE_HTTP_MATCH = ServiceRouteHTTPMatch {
        PathExact: Text, PathPrefix: Text, PathRegex: Text, CaseInsensitive: Bool,
        Header: List(&ROUTE_HTTP_MATCH_HEADER), QueryParam: List(&ROUTE_HTTP_MATCH_QUERY_PARAM),
        Methods: List(&Text)
    }
    COOKIE = CookieConfig { Session: Bool, TTL: Nanos, Path: Text }
    GATEWAY_SERVICE_TLS = GatewayServiceTLSConfig { SDS: Pointer(&SDS) }
    INTENTION_HTTP_PERMISSION = IntentionHTTPPermission {
        PathExact: Text, PathPrefix: Text, PathRegex: Text,
        Header: List(&INTENTION_HTTP_HEADER_PERMISSION), Methods: List(&Text)
    }
    INTENTION_JWT_CLAIM_VERIFICATION = IntentionJWTClaimVerification {
        Path: List(&Text), Value: Text
    }
    REQUEST_NORMALIZATION_MESH = RequestNormalizationMeshConfig {
        InsecureDisablePathNormalization: Always(&Bool), MergeSlashes: Always(&Bool),
        PathWithEscapedSlashesAction: Always(&Text), HeadersWithUnderscoresAction: Always(&Text)
    }
    API_GATEWAY_JWT_REQUIREMENT = APIGatewayJWTRequirement {}
    HTTP_HEADER_FILTER = HTTPHeaderFilter {
        Add: Always(&Map(&Text)), Remove: Always(&List(&Text)), Set: Always(&Map(&Text))
    }
    URL_REWRITE = URLRewrite { Path: Always(&Text) }
    RETRY_FILTER = RetryFilter {
        NumRetries: Always(&Uint32), RetryOn: Always(&List(&Text)),
        RetryOnStatusCodes: Always(&List(&Uint32)), RetryOnConnectFailure: Always(&Bool)
    }
    TIMEOUT_FILTER = TimeoutFilter { RequestTimeout: Always(&Nanos), IdleTimeout: Always(&Nanos) }
    JWT_FILTER = JWTFilter {}
    HTTP_HEADER_MATCH = HTTPHeaderMatch {
        Match: Always(&Text), Name: Always(&Text), Value: Always(&Text),
        Invert: Newer(&Bool)
    }
    HTTP_PATH_MATCH = HTTPPathMatch { Match: Always(&Text), Value: Always(&Text) }
    HTTP_QUERY_MATCH = HTTPQueryMatch {
        Match: Always(&Text), Name: Always(&Text), Value: Always(&Text)
    }
    JWKS_RETRY_POLICY = JWKSRetryPolicy {
        NumRetries: Int, RetryPolicyBackOff: Pointer(&RETRY_POLICY_BACK_OFF)
    }
    JWKS_CLUSTER = JWKSCluster {
        DiscoveryType: Text, TLSCertificates: Pointer(&JWKS_CERTIFICATE), ConnectTimeout: Nanos
    }
    ROUTE_HTTP_MATCH_HEADER = ServiceRouteHTTPMatchHeader {
        Name: Always(&Text), Present: Bool, Exact: Text, Prefix: Text, Suffix: Text, Regex: Text,
        Invert: Bool
    }
    ROUTE_HTTP_MATCH_QUERY_PARAM = ServiceRouteHTTPMatchQueryParam {
        Name: Always(&Text), Present: Bool, Exact: Text, Regex: Text
    }
    INTENTION_HTTP_HEADER_PERMISSION = IntentionHTTPHeaderPermission {
        Name: Always(&Text), Present: Bool, Exact: Text, Prefix: Text, Suffix: Text, Contains: Text,
        Regex: Text, Invert: Bool, IgnoreCase: Bool
    }
    RETRY_POLICY_BACK_OFF = RetryPolicyBackOff { BaseInterval: Nanos, MaxInterval: Nanos }
    JWKS_CERTIFICATE = JWKSTLSCertificate {
        CaCertificateProviderInstance: Pointer(&JWKS_CERTIFICATE_PROVIDER),
        TrustedCA: Pointer(&JWKS_AUTHORITY)
    }
    JWKS_CERTIFICATE_PROVIDER = JWKSTLSCertProviderInstance {
        InstanceName: Text, CertificateName: Text
    }
    JWKS_AUTHORITY = JWKSTLSCertTrustedCA {
        Filename: Text, EnvironmentVariable: Text, InlineString: Text, InlineBytes: Text
    }
    INTENTION = Intention {
        ID: Text, Description: Text, SourceNS: Always(&Text), SourceName: Always(&Text),
        DestinationNS: Always(&Text), DestinationName: Always(&Text), SourcePartition: Text,
        DestinationPartition: Text, SourcePeer: Text, SourceSamenessGroup: Text,
        SourceType: Always(&Text), Action: Text, Permissions: List(&INTENTION_PERMISSION),
        JWT: Pointer(&INTENTION_JWT_REQUIREMENT), DefaultAddr: Text, DefaultPort: Int,
        Meta: Map(&Text), Precedence: Always(&Int), CreatedAt: Text, UpdatedAt: Text, Hash: Text,
        CreateIndex: Always(&Uint), ModifyIndex: Always(&Uint)
    }
}
