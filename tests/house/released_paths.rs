//! The paths of the public items of all releases, apart from generated code. If one is lost, this does not compile. A release
//! adds its new paths. `docs/compatibility.md` names those that are missing here.
#![allow(deprecated, unused_imports, reason = "the imports are the check")]

/// Imports each item without a name, since names repeat.
macro_rules! paths {
    ($($($module:ident)::+: $($item:ident)+;)+) => {$(use ombak::$($module)::+::{$($item as _),+};)+};
}

paths! {
    cli: AskCommand CassandraCommand Cli CliError Command DatabaseArg OperationError Outcome SchemaArgs ServeArgs
        SlotLine print_check print_slots run;
    client: Client ClientError Datatype DtFetchReq DtUpdateReq Fetched Field FieldKind FieldOperation FieldValue
        MapOperation Operation Pipeline Received ReplyStream Request RpbContent RpbDelReq RpbGetReq RpbGetResp RpbLink
        RpbPair RpbPutReq RpbPutResp SetOperation Updated Value encode_request update_request;
    config: ConditionScope Config ConfigError DeleteMode Durability ENV_PREFIX Effective FILE_NAME_DEFAULT Flags
        LogFormat MapOpLayout OFF Origin PasswordHash Replicas Sources StoreKind WritingDatacenters key_docs
        keyspace_by_n_val load;
    control: Admin BucketTypeEntry BucketTypeState ControlError ControlReply ControlRequest ControlServer Inspected
        InspectedDot InspectedField InspectedKind InspectedPart InspectedSibling InspectedState Inspection
        LINE_SIZE_BYTES_MAX MEMBERS_MAX MapAdmin MapChange MapPlace MapValue PropsProblem Question Replies SOCKET_NAME
        SecurityWords StandbyFeeder StandbyLogin StandbyPhase StandbyProgress StandbyRequest WireBytes administer_all
        request request_stream;
    domain::atomix: Change Condition Digest KeyPage KeyState MapEntry MapKey MapName Numbers OptimisticLockFailure
        PageLimits Partition Partitions Versioned fnv1a_32;
    domain::base62: encode;
    domain::cell: Cell CellKey CounterShare Element FieldKind FieldName Floor FloorTarget Floors LiveCells Path Payload
        RegisterValue Selection;
    domain::content: Content Link;
    domain::context: CausalContext ContextError ObjectIdentity;
    domain::datatype: DataType FieldOperation FieldUpdate FieldValue MapOperation Operation SetOperation UpdateError
        Value;
    domain::datatype::hll: Form PRECISIONS Registers Sketch;
    domain::datatype::limits: LimitError UpdateLimits;
    domain::datatype::update: Request UpdateError resolve;
    domain::datatype::value: FieldValue Folder Full Kind Part Value ValueBuilder ValueSink fold;
    domain::delta: Delta;
    domain::dot: ActorId Dot Time;
    domain::floor: Floor FloorTarget Floors;
    domain::hll: Form PRECISIONS Registers Sketch;
    domain::index: BUCKET_INDEX Entry INTEGER_DIGITS_MAX IndexEntry IndexError IndexFailure IndexRange Integer KEY_INDEX
        Posting Term TermKind entries is_built_in lower_case normalize;
    domain::key: BucketName DEFAULT_TYPE ObjectName;
    domain::map: Condition Digest Entry MapKey MapName Numbers OptimisticLockFailure Partition Partitions Versioned
        fnv1a_32;
    domain::object: Content Delete Link ObjectError ObjectLimits Put PutCondition Written context_of exists
        has_idle_tombstones is_tombstone reap shown;
    domain::pattern: Pattern PatternError;
    domain::props: BucketProps HLL_PRECISION_DEFAULT Hook ModFun Property PropertyError PropsChange PropsError Reason
        ReplicationMode SyncOnWrite;
    domain::quorum: Level Quorum QuorumError check check_read_confirms check_write_confirms effective_n_val;
    domain::replica: Replica;
    domain::ring: partitions;
    domain::selection: LiveCells Selection;
    door: Accept Accepted Accepting Budget Caller ConnectionPermit Door Listener SMALL_BYTES_MAX Share SharedSocket
        Stream accept;
    engine: BucketType Buckets CausalState CreateError DataTypeBucket DeleteMode DeleteRequest DurableCounts Engine
        EngineError EngineOptions Fetched IndexQuery InspectError Layout Listing MemberRange Members ObjectView Postings
        PutRequest ReadOptions SiblingState StoreError TypeError TypedContent Update WriteOptions decode_aside
        generate_key;
    engine::atomix: Applied Entries MapError MapOptions Maps StandbyMark;
    engine::buckets: BucketType Buckets CreateError TypeError;
    engine::maps: Applied Change Entries KeyPage KeyState MapError MapOptions Maps PageLimits StandbyMark;
    erlang: Term property;
    erlang::external: DecodeError EncodeError Reader TermLimits Token decode encode encode_list encode_tokens;
    erlang::json: ParseError RenderError parse render;
    erlang::print: atom binary float term;
    frame: Frame FrameCodec FrameError HEADER_BYTES PeekedFrame header;
    grpc: FeedError FeedLogin FeedOptions FeedPhase FeedProgress GrpcOptions GrpcServer Tell feed;
    http: Client HttpOptions HttpServer HttpService MetricsToken;
    mapreduce: Caller Encoding Failure Fault FilterError Function IndexInput Inputs InputsError JavaScript
        JavaScriptLimits Job JobError LinkMatch MapReduceOptions Phase PhaseKind PhaseName PhaseRefusal PhaseResults
        QueryError ReadGuard Script SendingError Sent start;
    mapreduce::json: Object RenderError parse render render_list;
    message: MalformedReason MessageError Place Reply Request;
    message::code: Code Direction Resource;
    message::map_op: FieldName FieldOperation FieldUpdate MapOp MapOpDefect MapOpError MapOpInterpretation MapOpLayout
        MapOpLayoutOption MapOpOptions MapOperation;
    message::value: EncodedReply EncodedValue ValueEncoder ValueReply ValueTooLarge;
    receipt: FailureKind Receipt StoreError;
    riak: IndexQueries LIST_BUCKETS_TIMEOUT_DEFAULT LIST_KEYS_TIMEOUT_DEFAULT Listings PropsProblem ReplyValue
        ServiceOptions Sum Switch check_job index_failure parse_props read_guard type_number update_error;
    riak::continuation: decode encode of_page position;
    riak::job_error: Explanation failed inputs job phase_refusal query sending;
    security: Access Algorithm Audit Credentials Denied Directory Grants Holder LoginLimits Logins Names Network
        NetworkError NoAccess PasswordError PasswordHash Permission Permissions Place Refusal Resource Role RoleChange
        Security SecurityError Source User basic_authorization lower_case parse_authorization;
    server: Idleness Release ServerError check_cluster create_schema retire_slot run schema_script slots;
    server::options: cassandra_options engine_options grpc_options http_options map_options service_options
        session_options store_memory_bytes store_options;
    service: Answer ClientState IndexQueries Listings Replies Service ServiceOptions frame_too_large request_info
        settled;
    session: Connection Ended SessionOptions serve;
    store: CellPages Content Demand DurableCounts Grant Layout ObjectState OpenObject Position Records Resolve Seen
        Snapshot Store StoreBase StoreError StoreFuture;
    store::cassandra: CassandraOptions CassandraStore Checked Clock Precaution Precautions SystemClock;
    store::cassandra::database: Answer Bookmark Change ClockReading Column Consistency Database DatabaseError Mutation
        Page Part Partition Query Row RowKey Slice Slot Table;
    store::cassandra::schema: Release SCHEMA_VERSION Schema;
    store::cassandra::session: CassandraSession ClusterOptions Datacenters SessionError connect;
    store::cassandra::setup: SetupError create_schema open;
    store::cassandra::slots: SlotState Usage retire slots;
    store::cassandra::statements: Statement Value;
    store::embedded: Disk Durability EmbeddedOptions EmbeddedStore Idleness LogError MemoryShares OpenError RowCounts
        RowLimits SystemDisk TableCounts;
    store::maps: Change KeyPage KeyState MapDelta MapStore PageLimits PartitionState Tombstone;
    store::memory: MemoryStore;
    store::write_budget: WriteBudget WritePermit;
    telemetry::health: Health;
    telemetry::measure: DurableCounts Measure Value;
    telemetry::metrics: ALL BUFFERED_BYTES BUFFERED_MAX_BYTES BUILD_INFO CASSANDRA_CLOCK_OFFSET CASSANDRA_LEASE
        CASSANDRA_NODES CASSANDRA_READS_REPEATED CASSANDRA_READS_SHORTENED CASSANDRA_REQUESTS_REPEATED
        CASSANDRA_WRITES_UNKNOWN CONNECTIONS CONNECTIONS_ACCEPTED CONNECTIONS_MAX DURABILITY_WAIT INDEX_ENTRIES_ADDED
        INDEX_ENTRIES_REMOVED INDEX_QUERIES LARGE_OBJECTS LISTINGS LOCK_WAIT LOGINS MAPREDUCE_JOBS_RUNNING
        MAPREDUCE_JOB_DURATION MAP_CHANGES MAP_PARTITIONS MAP_STREAMS Metric MetricType OBJECT_SIBLINGS OBJECT_SIZE
        OPERATION_DURATION PANICS PROCESS_CPU PROCESS_MAX_FDS PROCESS_OPEN_FDS PROCESS_RESIDENT_MEMORY_BYTES
        PROCESS_START_TIME PROCESS_VIRTUAL_MEMORY_BYTES READY RECEIVED_BYTES REQUESTS_IN_FLIGHT REQUESTS_IN_FLIGHT_MAX
        REQUEST_DURATION ROOM_WAIT SCANS_RUNNING SCAN_DURATION SENT_BYTES SLOW_REQUESTS STANDBY_ACKNOWLEDGED
        STANDBY_BEHIND STANDBY_CONNECTED STORE_BLOCKS_CACHED STORE_BLOCKS_READ STORE_CACHE_BYTES STORE_CACHE_MAX_BYTES
        STORE_DISK_BYTES STORE_DISK_FREE_BYTES STORE_FAILED STORE_FLUSHED_BYTES STORE_FLUSHES_STOPPED
        STORE_FLUSH_DURATION STORE_LOG_BYTES STORE_LOG_WRITTEN_BYTES STORE_MEMORY_MAX_BYTES STORE_MERGED_BYTES
        STORE_MERGE_DURATION STORE_NEW_RUNS STORE_PINNED_BYTES STORE_READ_BYTES STORE_RECENT_BYTES
        STORE_RECENT_MAX_BYTES STORE_ROWS_DELETED STORE_ROWS_PUT STORE_ROWS_READ STORE_ROWS_SCANNED STORE_SYNCS
        STORE_SYNC_DURATION STORE_SYNC_WRITES STORE_TABLES STORE_TABLES_BYTES STORE_UNFLUSHED_BYTES
        STORE_UNFLUSHED_MAX_BYTES STORE_WRITERS_WAITING STORE_WRITES STORE_WRITE_LIMIT TLS_CERTIFICATE_EXPIRATION
        TLS_HANDSHAKES TOMBSTONES_WAITING;
    telemetry::report: Report;
    tls: Entrance MaybeTls Protocols TLS_1_2_SUITES TlsClient TlsClientFiles TlsError TlsFiles TlsServer TlsStream
        common_name socket;
}

#[cfg(feature = "otlp")]
paths! { otlp: OtlpError OtlpOptions Sending start; }

/// Methods with an old name.
const _: () = {
    use ombak::domain::cell::{Floor, FloorTarget, Floors};
    let _ = (Floor::ends, Floors::end, FloorTarget::reaches);
    let _ = (ombak::engine::maps::Maps::durable_position, ombak::message::Request::is_read);
};
