//! Reads the search indexes and schemas of a server.

use bytes::Bytes;
use prost::Message;

use super::{Client, ClientError, decoded, encode_frame, unexpected};
use crate::api::pbc::frame::Frame;
use crate::api::pbc::message::MessageError;
use crate::api::pbc::message::code::Code;
use crate::api::pbc::message::generated::{
    RpbYokozunaIndex, RpbYokozunaIndexGetResp, RpbYokozunaSchemaGetReq, RpbYokozunaSchemaGetResp,
};

impl Client {
    pub(crate) async fn search_indexes(&mut self) -> Result<Vec<RpbYokozunaIndex>, ClientError> {
        let codes = (Code::RpbYokozunaIndexGetReq, Code::RpbYokozunaIndexGetResp);
        Ok(self.exchange::<RpbYokozunaIndexGetResp>(codes, Bytes::new()).await?.index)
    }

    pub(crate) async fn search_schema(&mut self, name: &Bytes) -> Result<Bytes, ClientError> {
        let codes = (Code::RpbYokozunaSchemaGetReq, Code::RpbYokozunaSchemaGetResp);
        let request = RpbYokozunaSchemaGetReq { name: Some(name.clone()) }.encode_to_vec();
        Ok(self.exchange::<RpbYokozunaSchemaGetResp>(codes, request.into()).await?.schema.content.unwrap_or_default())
    }

    async fn exchange<M: Message + Default>(
        &mut self,
        (request, code): (Code, Code),
        payload: Bytes,
    ) -> Result<M, ClientError> {
        self.send_frames(&encode_frame(Frame { code: request.number(), payload })?).await?;
        let frame = self.receive_frame().await?;
        if frame.code != code.number() {
            return Err(unexpected(decoded(&frame)?));
        }
        Ok(M::decode(frame.payload)
            .map_err(|cause| MessageError::Malformed { code: frame.code, reason: cause.into() })?)
    }
}
