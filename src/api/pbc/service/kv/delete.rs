//! RpbDelReq (`riak-behaviour.md#delete`).

use crate::api::pbc::message::Reply;
use crate::api::pbc::message::generated::RpbDelReq;
use crate::api::pbc::service::Service;
use crate::api::pbc::service::fields::{quorum, timeout};
use crate::api::pbc::service::refusal::PbcRefusal;
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::quorum::Quorum;
use crate::engine::{DeleteRequest, Guarantees, ReadOptions, WriteOptions};
use crate::support::receipt::Receipt;

pub(in crate::api::pbc::service) async fn delete(
    service: &Service,
    request: RpbDelReq,
    receipt: &mut Receipt,
) -> Result<Reply, PbcRefusal> {
    // A request without a bucket or key deletes nothing.
    let (Some(bucket), Some(key)) = (request.bucket, request.key) else { return Ok(Reply::Delete) };
    let name = ObjectName { bucket: BucketName::new(request.r#type, bucket), key };
    let delete = DeleteRequest {
        context: request.vclock,
        rw: quorum(request.rw),
        read: ReadOptions {
            r: quorum(request.r),
            pr: quorum(request.pr),
            n_val: request.n_val,
            ..ReadOptions::default()
        },
        write: WriteOptions {
            w: quorum(request.w),
            dw: quorum(request.dw),
            pw: quorum(request.pw),
            n_val: request.n_val,
            node_confirms: None::<Quorum>,
            timeout: timeout(request.timeout),
        },
    };
    service
        .engine
        .delete(&name, delete, &Guarantees::default(), receipt)
        .await?
        .into_result()
        .map_err(|_| PbcRefusal::Stale)?;
    Ok(Reply::Delete)
}
