// SPDX-License-Identifier: Apache-2.0
//! Signs requests as the Java client does, if the command line names a user.

use std::sync::OnceLock;

use base64::prelude::{BASE64_STANDARD, Engine};
use hmac::{Hmac, Mac};
use sha1::Sha1;

/// An HMAC-SHA1 in Base64.
pub const LENGTH: usize = 28;

static USER: OnceLock<User> = OnceLock::new();

pub struct User {
    name: String,
    key: Hmac<Sha1>,
}

pub fn sign_as(name: &str, secret: &str) {
    let key = Hmac::new_from_slice(secret.as_bytes()).expect("HMAC takes keys of any length");
    USER.get_or_init(|| User { name: name.into(), key });
}

pub fn user() -> Option<&'static User> {
    USER.get()
}

type Field<'a> = (&'a str, &'a str);

impl User {
    /// What is signed before the body: the values in the order of their keys.
    pub fn content(&self, ext: &[Field]) -> Vec<u8> {
        let mut fields = [ext, &[("AccessKey", &self.name)]].concat();
        fields.sort();
        fields.iter().flat_map(|(_, value)| value.bytes()).collect()
    }

    pub fn sign(&self, content: &[u8], body: &[u8]) -> String {
        let mac = self.key.clone().chain_update(content).chain_update(body);
        BASE64_STANDARD.encode(mac.finalize().into_bytes())
    }

    /// The fields of a signed request, in the order of a Java `HashMap` with 32 buckets.
    pub fn fields<'a>(&'a self, ext: &[Field<'a>], signature: &'a str) -> Vec<Field<'a>> {
        let mut fields = [&[("AccessKey", &*self.name)], ext, &[("Signature", signature)]].concat();
        fields.sort_by_key(|(key, _)| {
            let hash = key.bytes().fold(0u32, |h, b| h.wrapping_mul(31).wrapping_add(b.into()));
            (hash ^ hash >> 16) % 32
        });
        fields
    }
}
