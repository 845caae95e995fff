//! The table of message codes. For each message it has the number, the name, the direction and whether Ombak serves it.
//! For requests it also has the permission that they need.

use crate::security::Permission;

/// The direction in which a message is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// From client to server.
    Request,
    /// From server to client.
    Reply,
    /// Both ways, or only as a part of other messages.
    Either,
}

/// The kind of place on which a request needs its permission. [`Request::place`](super::Request::place) gives the
/// names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    /// The bucket in the request. Without a type it is one of the default type.
    Bucket,
    /// The bucket in the request, which is always one of the default type.
    DefaultBucket,
    /// The bucket type in the request, or the default one.
    Type,
    /// Everything, because the request names no bucket or type.
    Any,
}

macro_rules! codes {
    ($($number:literal $name:ident $direction:ident $service:ident $($permission:ident $resource:ident)?,)+) => {
        /// A message code with Riak's name for it. The variants carry their number.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[repr(u8)]
        pub enum Code {
            $(
                #[doc = concat!("Code ", stringify!($number), ".")]
                $name = $number,
            )+
        }

        impl Code {
            /// Every code, in ascending order.
            pub const ALL: &'static [Code] = &[$(Code::$name),+];

            /// The code with this number, or `None` if Riak has none.
            pub const fn from_number(number: u8) -> Option<Code> {
                match number {
                    $($number => Some(Code::$name),)+
                    _ => None,
                }
            }

            /// Riak's name of the message.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Code::$name => stringify!($name),)+
                }
            }

            /// The direction in which the message is sent.
            pub const fn direction(self) -> Direction {
                match self {
                    $(Code::$name => Direction::$direction,)+
                }
            }

            /// Whether Ombak serves this code. A served request is answered. If a client sends the code of a served
            /// reply, the connection is closed. All other codes are answered as unknown. This is what Riak does, so
            /// code 0 is not served, although every error has it. Neither are 253 and 254, which have a meaning only
            /// while a client logs in, nor the codes of search, which can be switched off.
            pub const fn is_served(self) -> bool {
                match self {
                    $(Code::$name => codes!(@$service),)+
                }
            }

            /// The permission that a request needs, with the place on which it needs it. A request without one is open
            /// to all clients that have logged in.
            pub const fn permission(self) -> Option<(&'static str, Resource)> {
                match self {
                    $(Code::$name => codes!(@permission $($permission $resource)?),)+
                }
            }
        }
    };
    (@permission) => { None };
    (@permission $permission:ident $resource:ident) => { Some((Permission::$permission.name(), Resource::$resource)) };
    (@served) => { true };
    (@unserved) => { false };
}

codes! {
      0 RpbErrorResp Reply unserved,
      1 RpbPingReq Request served,
      2 RpbPingResp Reply served,
      3 RpbGetClientIdReq Request served,
      4 RpbGetClientIdResp Reply served,
      5 RpbSetClientIdReq Request served,
      6 RpbSetClientIdResp Reply served,
      7 RpbGetServerInfoReq Request served,
      8 RpbGetServerInfoResp Reply served,
      9 RpbGetReq Request served GET Bucket,
     10 RpbGetResp Reply served,
     11 RpbPutReq Request served PUT Bucket,
     12 RpbPutResp Reply served,
     13 RpbDelReq Request served DELETE Bucket,
     14 RpbDelResp Reply served,
     15 RpbListBucketsReq Request served LIST_BUCKETS Type,
     16 RpbListBucketsResp Reply served,
     17 RpbListKeysReq Request served LIST_KEYS Bucket,
     18 RpbListKeysResp Reply served,
     19 RpbGetBucketReq Request served GET_BUCKET Bucket,
     20 RpbGetBucketResp Reply served,
     21 RpbSetBucketReq Request served SET_BUCKET Bucket,
     22 RpbSetBucketResp Reply served,
     23 RpbMapRedReq Request served MAPREDUCE Any,
     24 RpbMapRedResp Reply served,
     25 RpbIndexReq Request served INDEX Bucket,
     26 RpbIndexResp Reply served,
     27 RpbSearchQueryReq Request unserved,
     28 RpbSearchQueryResp Reply unserved,
     29 RpbResetBucketReq Request served SET_BUCKET Bucket,
     30 RpbResetBucketResp Reply served,
     31 RpbGetBucketTypeReq Request served GET_BUCKET_TYPE Type,
     32 RpbSetBucketTypeReq Request served SET_BUCKET_TYPE Type,
     33 RpbGetBucketKeyPreflistReq Request served GET_PREFLIST Bucket,
     34 RpbGetBucketKeyPreflistResp Reply served,
     40 RpbCSBucketReq Request served INDEX Bucket,
     41 RpbCSBucketResp Reply served,
     42 RpbIndexBodyResp Reply unserved,
     50 RpbCounterUpdateReq Request served PUT DefaultBucket,
     51 RpbCounterUpdateResp Reply served,
     52 RpbCounterGetReq Request served GET DefaultBucket,
     53 RpbCounterGetResp Reply served,
     54 RpbYokozunaIndexGetReq Request unserved,
     55 RpbYokozunaIndexGetResp Reply unserved,
     56 RpbYokozunaIndexPutReq Request unserved,
     57 RpbYokozunaIndexDeleteReq Request unserved,
     58 RpbYokozunaSchemaGetReq Request unserved,
     59 RpbYokozunaSchemaGetResp Reply unserved,
     60 RpbYokozunaSchemaPutReq Request unserved,
     70 RpbCoverageReq Request unserved,
     71 RpbCoverageResp Reply unserved,
     80 DtFetchReq Request served GET Bucket,
     81 DtFetchResp Reply served,
     82 DtUpdateReq Request served PUT Bucket,
     83 DtUpdateResp Reply served,
     90 TsQueryReq Request unserved,
     91 TsQueryResp Reply unserved,
     92 TsPutReq Request unserved,
     93 TsPutResp Reply unserved,
     94 TsDelReq Request unserved,
     95 TsDelResp Reply unserved,
     96 TsGetReq Request unserved,
     97 TsGetResp Reply unserved,
     98 TsListKeysReq Request unserved,
     99 TsListKeysResp Reply unserved,
    100 TsCoverageReq Request unserved,
    101 TsCoverageResp Reply unserved,
    102 TsCoverageEntry Either unserved,
    103 TsRange Either unserved,
    104 TsTtbMsg Either unserved,
    128 RpbReplGetReq Request unserved,
    129 RpbReplGetClusterIdReq Request unserved,
    130 RpbReplGetClusterIdResp Reply unserved,
    200 RpbRTEReq Request unserved,
    201 RpbRTEResp Reply unserved,
    202 RpbFetchReq Request unserved,
    203 RpbFetchResp Reply unserved,
    204 RpbPushReq Request unserved,
    205 RpbPushResp Reply unserved,
    206 RpbMembershipReq Request unserved,
    207 RpbMembershipResp Reply unserved,
    210 RpbAaeFoldMergeRootNValReq Request unserved,
    211 RpbAaeFoldMergeBranchNValReq Request unserved,
    212 RpbAaeFoldFetchClocksNValReq Request unserved,
    213 RpbAaeFoldMergeTreesRangeReq Request unserved,
    214 RpbAaeFoldFetchClocksRangeReq Request unserved,
    215 RpbAaeFoldFindKeysReq Request unserved,
    216 RpbAaeFoldObjectStatsReq Request unserved,
    217 RpbAaeFoldReplKeysReq Request unserved,
    218 RpbAaeFoldFindTombsReq Request unserved,
    219 RpbAaeFoldRepairKeysReq Request unserved,
    220 RpbAaeFoldTreeResp Reply unserved,
    221 RpbAaeFoldKeyValueResp Reply unserved,
    222 RpbAaeFoldKeyCountResp Reply unserved,
    223 RpbAaeFoldListBucketsReq Request unserved,
    224 RpbAaeFoldListBucketsResp Reply unserved,
    230 RpbAaeFoldReapTombsReq Request unserved,
    231 RpbAaeFoldEraseKeysReq Request unserved,
    253 RpbAuthReq Request unserved,
    254 RpbAuthResp Reply unserved,
    255 RpbStartTls Either served,
}

impl Code {
    /// Whether this is a code of Riak Search.
    pub(crate) const fn is_of_search(self) -> bool {
        matches!(self.number(), 27 | 28 | 54..=60)
    }

    /// The number on the wire.
    pub const fn number(self) -> u8 {
        self as u8
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Riak's own list of codes and messages.
    const LIST: &str = "
        0 RpbErrorResp
        1 RpbPingReq
        2 RpbPingResp
        3 RpbGetClientIdReq
        4 RpbGetClientIdResp
        5 RpbSetClientIdReq
        6 RpbSetClientIdResp
        7 RpbGetServerInfoReq
        8 RpbGetServerInfoResp
        9 RpbGetReq
        10 RpbGetResp
        11 RpbPutReq
        12 RpbPutResp
        13 RpbDelReq
        14 RpbDelResp
        15 RpbListBucketsReq
        16 RpbListBucketsResp
        17 RpbListKeysReq
        18 RpbListKeysResp
        19 RpbGetBucketReq
        20 RpbGetBucketResp
        21 RpbSetBucketReq
        22 RpbSetBucketResp
        23 RpbMapRedReq
        24 RpbMapRedResp
        25 RpbIndexReq
        26 RpbIndexResp
        27 RpbSearchQueryReq
        28 RpbSearchQueryResp
        29 RpbResetBucketReq
        30 RpbResetBucketResp
        31 RpbGetBucketTypeReq
        32 RpbSetBucketTypeReq
        33 RpbGetBucketKeyPreflistReq
        34 RpbGetBucketKeyPreflistResp
        40 RpbCSBucketReq
        41 RpbCSBucketResp
        42 RpbIndexBodyResp
        50 RpbCounterUpdateReq
        51 RpbCounterUpdateResp
        52 RpbCounterGetReq
        53 RpbCounterGetResp
        54 RpbYokozunaIndexGetReq
        55 RpbYokozunaIndexGetResp
        56 RpbYokozunaIndexPutReq
        57 RpbYokozunaIndexDeleteReq
        58 RpbYokozunaSchemaGetReq
        59 RpbYokozunaSchemaGetResp
        60 RpbYokozunaSchemaPutReq
        70 RpbCoverageReq
        71 RpbCoverageResp
        80 DtFetchReq
        81 DtFetchResp
        82 DtUpdateReq
        83 DtUpdateResp
        90 TsQueryReq
        91 TsQueryResp
        92 TsPutReq
        93 TsPutResp
        94 TsDelReq
        95 TsDelResp
        96 TsGetReq
        97 TsGetResp
        98 TsListKeysReq
        99 TsListKeysResp
        100 TsCoverageReq
        101 TsCoverageResp
        102 TsCoverageEntry
        103 TsRange
        104 TsTtbMsg
        128 RpbReplGetReq
        129 RpbReplGetClusterIdReq
        130 RpbReplGetClusterIdResp
        200 RpbRTEReq
        201 RpbRTEResp
        202 RpbFetchReq
        203 RpbFetchResp
        204 RpbPushReq
        205 RpbPushResp
        206 RpbMembershipReq
        207 RpbMembershipResp
        210 RpbAaeFoldMergeRootNValReq
        211 RpbAaeFoldMergeBranchNValReq
        212 RpbAaeFoldFetchClocksNValReq
        213 RpbAaeFoldMergeTreesRangeReq
        214 RpbAaeFoldFetchClocksRangeReq
        215 RpbAaeFoldFindKeysReq
        216 RpbAaeFoldObjectStatsReq
        217 RpbAaeFoldReplKeysReq
        218 RpbAaeFoldFindTombsReq
        219 RpbAaeFoldRepairKeysReq
        220 RpbAaeFoldTreeResp
        221 RpbAaeFoldKeyValueResp
        222 RpbAaeFoldKeyCountResp
        223 RpbAaeFoldListBucketsReq
        224 RpbAaeFoldListBucketsResp
        230 RpbAaeFoldReapTombsReq
        231 RpbAaeFoldEraseKeysReq
        253 RpbAuthReq
        254 RpbAuthResp
        255 RpbStartTls
    ";

    /// The requests that a Riak node without security serves, as recorded.
    const SERVED_REQUESTS: [u8; 23] =
        [1, 3, 5, 7, 9, 11, 13, 15, 17, 19, 21, 23, 25, 29, 31, 32, 33, 40, 50, 52, 80, 82, 255];

    /// The replies that end a connection when they are sent as requests, as recorded.
    const SERVED_REPLIES: [u8; 20] = [2, 4, 6, 8, 10, 12, 14, 16, 18, 20, 22, 24, 26, 30, 34, 41, 51, 53, 81, 83];

    #[test]
    fn the_table_is_riaks_list() {
        let mut expected = [None; 256];
        for line in LIST.lines().filter(|line| !line.trim().is_empty()) {
            let mut words = line.split_whitespace();
            let number: usize = words.next().expect("a code").parse().expect("a number");
            expected[number] = Some(words.next().expect("a name"));
        }
        for number in 0..=u8::MAX {
            let code = Code::from_number(number);
            assert_eq!(code.map(Code::name), expected[usize::from(number)], "code {number}");
            assert!(code.is_none_or(|code| code.number() == number));
        }
        assert_eq!(Code::ALL.len(), expected.iter().flatten().count());
        assert!(Code::ALL.is_sorted_by_key(|code| code.number()));
    }

    #[test]
    fn directions_follow_the_names() {
        for code in Code::ALL {
            let expected = match code.name() {
                name if name.ends_with("Req") => Direction::Request,
                name if name.ends_with("Resp") => Direction::Reply,
                _ => Direction::Either,
            };
            assert_eq!(code.direction(), expected, "{}", code.name());
        }
    }

    /// The permissions that Riak requires. It requires none for a bucket fold, but Ombak does, because a fold reads as
    /// much as an index query.
    const PERMISSIONS: &str = "
        riak_kv.get: 9 52 80
        riak_kv.put: 11 50 82
        riak_kv.delete: 13
        riak_kv.list_keys: 17
        riak_kv.list_buckets: 15
        riak_kv.index: 25 40
        riak_kv.mapreduce: 23
        riak_kv.get_preflist: 33
        riak_core.get_bucket: 19
        riak_core.set_bucket: 21 29
        riak_core.get_bucket_type: 31
        riak_core.set_bucket_type: 32
    ";

    #[test]
    fn permissions_are_riaks() {
        let lines = PERMISSIONS.lines().filter_map(|line| line.trim().split_once(':'));
        let mut expected: Vec<(u8, &str)> = Vec::new();
        for (permission, codes) in lines {
            expected.extend(codes.split_whitespace().map(|code| (code.parse().unwrap(), permission)));
        }
        expected.sort_unstable();
        let asked = |code: &Code| code.permission().map(|(permission, _)| (code.number(), permission));
        assert_eq!(Code::ALL.iter().filter_map(asked).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn served_codes_are_those_recorded() {
        for code in Code::ALL {
            let number = code.number();
            let expected = SERVED_REQUESTS.contains(&number) || SERVED_REPLIES.contains(&number);
            assert_eq!(code.is_served(), expected, "{}", code.name());
        }
    }
}
