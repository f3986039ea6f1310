//! The browser's client, served by every node: today's below `/halley/1/` and, for good, below its own number; the first
//! release's as `/halley.js` and `/halley.mjs`.
//!
//! Invariant: one source a release. The classic script is the module with its last lines replaced, so that both do the same.
//! What has a number stays as it is, to the byte: pages name the hashes, and browsers run nothing else there.

use std::{io::Write as _, sync::LazyLock};

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use hyper::{
    HeaderMap, StatusCode,
    header::{
        ACCEPT_ENCODING, ACCESS_CONTROL_ALLOW_ORIGIN, CACHE_CONTROL, CONTENT_ENCODING, ETAG,
        HeaderValue, IF_NONE_MATCH, VARY,
    },
};

use crate::answer::{Answer, RESOURCE_POLICY, empty, whole};

/// One release of the client.
#[derive(Debug)]
pub(crate) struct Release {
    module: &'static str,
    types: &'static str,
    /// What the classic script has in place of the module's last lines.
    classic_only: &'static str,
    /// Each [`Form`], at its place.
    files: LazyLock<[File; 4]>,
}

static FIRST: Release = Release {
    module: include_str!("../assets/1.0.0/halley.mjs"),
    types: include_str!("../assets/1.0.0/halley.d.ts"),
    classic_only: "\nHalley.script = document.currentScript.src;\n",
    files: LazyLock::new(|| FIRST.files()),
};
static SECOND: Release = Release {
    module: include_str!("../assets/1.1.0/halley.mjs"),
    types: include_str!("../assets/1.1.0/halley.d.ts"),
    classic_only: CLASSIC_ONLY,
    files: LazyLock::new(|| SECOND.files()),
};
static THIRD: Release = Release {
    module: include_str!("../assets/1.1.1/halley.mjs"),
    types: include_str!("../assets/1.1.1/halley.d.ts"),
    classic_only: CLASSIC_ONLY,
    files: LazyLock::new(|| THIRD.files()),
};
static FOURTH: Release = Release {
    module: include_str!("../assets/1.1.2/halley.mjs"),
    types: include_str!("../assets/1.1.2/halley.d.ts"),
    classic_only: CLASSIC_ONLY,
    files: LazyLock::new(|| FOURTH.files()),
};
static FIFTH: Release = Release {
    module: include_str!("../assets/1.1.3/halley.mjs"),
    types: include_str!("../assets/1.1.3/halley.d.ts"),
    classic_only: CLASSIC_ONLY,
    files: LazyLock::new(|| FIFTH.files()),
};
static SIXTH: Release = Release {
    module: include_str!("../assets/1.1.4/halley.mjs"),
    types: include_str!("../assets/1.1.4/halley.d.ts"),
    classic_only: CLASSIC_ONLY,
    files: LazyLock::new(|| SIXTH.files()),
};
static SEVENTH: Release = Release {
    module: include_str!("../assets/1.1.5/halley.mjs"),
    types: include_str!("../assets/1.1.5/halley.d.ts"),
    classic_only: CLASSIC_ONLY,
    files: LazyLock::new(|| SEVENTH.files()),
};
static CURRENT: Release = Release {
    module: include_str!("../assets/halley.mjs"),
    types: include_str!("../assets/halley.d.ts"),
    classic_only: CLASSIC_ONLY,
    files: LazyLock::new(|| CURRENT.files()),
};

/// Bundles and workers have no script element.
const CLASSIC_ONLY: &str =
    "\nif (hasPage && document.currentScript) Halley.script = document.currentScript.src;\n";

/// The line of the module behind which only modules have something.
const MODULE_ONLY: &str = "\n// module\n";
/// The line of the types behind which only the classic script has something.
const GLOBAL_ONLY: &str = "\ntype Client = Halley;\n";
/// What ends every classic script.
const CLASSIC_END: &str = "globalThis.Halley = Halley;\n})();\n";

/// How a page loads it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// By `<script src>`: defines `Halley`.
    Classic,
    /// By `import`.
    Module,
    /// What editors and TypeScript read beside the classic script: with the global `Halley`.
    Types,
    /// The same beside the module, without.
    ModuleTypes,
}

/// How long a browser may keep what an address gave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lasting {
    /// It asks each time whether there is something newer.
    Asked,
    /// As long as it likes: nothing else is ever served there.
    Forever,
}

/// What is served at an address.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Script {
    release: &'static Release,
    form: Form,
    lasting: Lasting,
}

/// Where each script is.
pub(crate) fn scripts() -> impl Iterator<Item = (&'static str, Script)> {
    use {Form::*, Lasting::*};
    [
        ("/halley.js", &FIRST, Classic, Asked),
        ("/halley.mjs", &FIRST, Module, Asked),
        ("/halley.d.ts", &FIRST, Types, Asked),
        ("/halley/1/halley.js", &CURRENT, Classic, Asked),
        ("/halley/1/halley.mjs", &CURRENT, Module, Asked),
        ("/halley/1/halley.d.ts", &CURRENT, Types, Asked),
        ("/halley/1/halley.d.mts", &CURRENT, ModuleTypes, Asked),
        ("/halley/1.1.0/halley.js", &SECOND, Classic, Forever),
        ("/halley/1.1.0/halley.mjs", &SECOND, Module, Forever),
        ("/halley/1.1.0/halley.d.ts", &SECOND, Types, Forever),
        ("/halley/1.1.0/halley.d.mts", &SECOND, ModuleTypes, Forever),
        ("/halley/1.1.1/halley.js", &THIRD, Classic, Forever),
        ("/halley/1.1.1/halley.mjs", &THIRD, Module, Forever),
        ("/halley/1.1.1/halley.d.ts", &THIRD, Types, Forever),
        ("/halley/1.1.1/halley.d.mts", &THIRD, ModuleTypes, Forever),
        ("/halley/1.1.2/halley.js", &FOURTH, Classic, Forever),
        ("/halley/1.1.2/halley.mjs", &FOURTH, Module, Forever),
        ("/halley/1.1.2/halley.d.ts", &FOURTH, Types, Forever),
        ("/halley/1.1.2/halley.d.mts", &FOURTH, ModuleTypes, Forever),
        ("/halley/1.1.3/halley.js", &FIFTH, Classic, Forever),
        ("/halley/1.1.3/halley.mjs", &FIFTH, Module, Forever),
        ("/halley/1.1.3/halley.d.ts", &FIFTH, Types, Forever),
        ("/halley/1.1.3/halley.d.mts", &FIFTH, ModuleTypes, Forever),
        ("/halley/1.1.4/halley.js", &SIXTH, Classic, Forever),
        ("/halley/1.1.4/halley.mjs", &SIXTH, Module, Forever),
        ("/halley/1.1.4/halley.d.ts", &SIXTH, Types, Forever),
        ("/halley/1.1.4/halley.d.mts", &SIXTH, ModuleTypes, Forever),
        ("/halley/1.1.5/halley.js", &SEVENTH, Classic, Forever),
        ("/halley/1.1.5/halley.mjs", &SEVENTH, Module, Forever),
        ("/halley/1.1.5/halley.d.ts", &SEVENTH, Types, Forever),
        ("/halley/1.1.5/halley.d.mts", &SEVENTH, ModuleTypes, Forever),
        // When the client changes, its number does, and this release stays in `assets/1.1.6`.
        ("/halley/1.1.6/halley.js", &CURRENT, Classic, Forever),
        ("/halley/1.1.6/halley.mjs", &CURRENT, Module, Forever),
        ("/halley/1.1.6/halley.d.ts", &CURRENT, Types, Forever),
        ("/halley/1.1.6/halley.d.mts", &CURRENT, ModuleTypes, Forever),
    ]
    .into_iter()
    .map(|(path, release, form, lasting)| {
        let script = Script {
            release,
            form,
            lasting,
        };
        (path, script)
    })
}

impl Release {
    fn files(&self) -> [File; 4] {
        let classic = self.classic().into();
        let global = self.types.split_once(GLOBAL_ONLY);
        let module_types = global.map_or(self.types, |(before, _)| before);
        let others = [self.module, self.types, module_types];
        let [module, types, module_types] = others.map(|text| text.as_bytes().into());
        [classic, module, types, module_types].map(File::new)
    }

    fn classic(&self) -> String {
        let parts = self.module.split_once(MODULE_ONLY);
        let (shared, _) = parts.expect("the module says where its own part begins");
        let own = self.classic_only;
        format!("(() => {{\n\"use strict\";\n{shared}{own}{CLASSIC_END}")
    }
}

/// A text as it goes out.
#[derive(Debug)]
struct File {
    plain: Body,
    gzip: Body,
}

#[derive(Debug)]
struct Body {
    bytes: Bytes,
    tag: HeaderValue,
}

impl File {
    fn new(text: Bytes) -> Self {
        let mut gzip = GzEncoder::new(Vec::new(), Compression::best());
        let packed = gzip.write_all(&text).and_then(|()| gzip.finish());
        let packed = packed.expect("memory takes everything");
        Self {
            plain: Body::new(text),
            gzip: Body::new(packed.into()),
        }
    }
}

impl Body {
    fn new(bytes: Bytes) -> Self {
        let tag = HeaderValue::try_from(tag(&bytes)).expect("a tag is visible ASCII");
        Self { bytes, tag }
    }
}

impl Script {
    /// The script, for pages of whatever origin: it is the same for everybody and holds nothing of anybody.
    pub(crate) fn answer(self, request: &HeaderMap) -> Answer {
        let file = &self.release.files[self.form as usize];
        let is_packed = takes_gzip(request);
        let Body { bytes, tag } = if is_packed { &file.gzip } else { &file.plain };
        let known = request.get(IF_NONE_MATCH).is_some_and(|known| {
            let mut parts = known.as_bytes().windows(tag.len());
            parts.any(|part| part == tag.as_bytes())
        });
        let mut answer = if known {
            empty(StatusCode::NOT_MODIFIED)
        } else {
            whole(StatusCode::OK, self.content_type(), bytes.clone())
        };
        let headers = answer.headers_mut();
        if is_packed && !known {
            headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        headers.insert(VARY, HeaderValue::from_static("accept-encoding"));
        headers.insert(ETAG, tag.clone());
        let lasting = match self.lasting {
            Lasting::Asked => "no-cache",
            Lasting::Forever => "public, max-age=31536000, immutable",
        };
        headers.insert(CACHE_CONTROL, HeaderValue::from_static(lasting));
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
        headers.insert(RESOURCE_POLICY, HeaderValue::from_static("cross-origin"));
        answer
    }

    fn content_type(self) -> HeaderValue {
        HeaderValue::from_static(match self.form {
            Form::Classic | Form::Module => "text/javascript; charset=utf-8",
            Form::Types | Form::ModuleTypes => "text/plain; charset=utf-8",
        })
    }
}

/// Whether the client takes gzip (RFC 9110, 12.5.3).
fn takes_gzip(request: &HeaderMap) -> bool {
    let named = request.get_all(ACCEPT_ENCODING).iter();
    let mut codings = named
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','));
    codings.any(|coding| {
        let (name, weight) = coding.split_once(';').unwrap_or((coding, ""));
        let weight = weight.trim().to_ascii_lowercase();
        let is_refused = weight
            .strip_prefix("q=")
            .is_some_and(|weight| weight.parse() == Ok(0.0));
        name.trim().eq_ignore_ascii_case("gzip") && !is_refused
    })
}

/// A strong tag of what is sent (RFC 9110, 8.8.3): FNV-1a of 64 bits, enough to tell one release from another.
fn tag(bytes: &[u8]) -> String {
    let hash = bytes.iter().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    });
    format!("\"{hash:016x}\"")
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use flate2::read::GzDecoder;
    use http_body_util::BodyExt as _;

    use super::*;

    fn at(path: &str) -> Script {
        let found = scripts().find(|(one, _)| *one == path);
        found.expect("served").1
    }

    fn asking(name: hyper::header::HeaderName, value: &str) -> HeaderMap {
        HeaderMap::from_iter([(name, value.parse().expect("a header"))])
    }

    #[test]
    fn the_classic_script_is_the_module_without_its_last_lines() {
        for release in [&FIRST, &SECOND, &THIRD, &FOURTH, &CURRENT] {
            let classic = release.classic();
            assert!(classic.ends_with("\nglobalThis.Halley = Halley;\n})();\n"));
            assert!(!classic.contains("\nexport ") && !classic.contains("import.meta"));
            assert!(
                release.module.contains("\nexport {") && release.types.contains("class Halley")
            );
        }
    }

    /// Where this fails, the client has changed: keep the released one in `assets/` under its number, as the first is, and
    /// give the new one the next.
    #[test]
    fn a_release_stays_as_it_is_to_the_byte() {
        let tags = |folder: &str| {
            ["halley.js", "halley.mjs"].map(|name| {
                let script = at(&format!("{folder}/{name}"));
                tag(&script.release.files[script.form as usize].plain.bytes)
            })
        };
        assert_eq!(tags(""), ["\"b160f3718b25d67e\"", "\"cb13d918e079f24b\""]);
        assert_eq!(
            tags("/halley/1.1.0"),
            ["\"e3950939e1680168\"", "\"5cf51617807e6758\""]
        );
        assert_eq!(
            tags("/halley/1.1.1"),
            ["\"f02bb1fa7e120715\"", "\"28db10e20c69613f\""]
        );
        assert_eq!(
            tags("/halley/1.1.2"),
            ["\"f1d6bec41900dd83\"", "\"f06ea6a3b321b90d\""]
        );
        assert_eq!(
            tags("/halley/1.1.3"),
            ["\"8a51b0e6cebc1b03\"", "\"39bef2b02edb2b5d\""]
        );
        assert_eq!(
            tags("/halley/1.1.4"),
            ["\"cb9792a927e6a3af\"", "\"41e53b1a951b5ed1\""]
        );
        assert_eq!(
            tags("/halley/1.1.5"),
            ["\"98e0b4f15b90b499\"", "\"07ff6b96f37f3d8b\""]
        );
        assert_eq!(
            tags("/halley/1.1.6"),
            ["\"f84c8efc0d9d3e23\"", "\"1c93bddea5c7038d\""]
        );
        assert!(CURRENT.module.contains("\nHalley.version = \"1.1.6\";\n"));
    }

    #[test]
    fn who_has_it_is_not_given_it_again() {
        let (script, module) = (at("/halley/1/halley.js"), at("/halley/1/halley.mjs"));
        let first = script.answer(&HeaderMap::new());
        assert_eq!(first.status(), StatusCode::OK);
        let tag = first.headers()[ETAG].to_str().expect("text");
        let again = asking(IF_NONE_MATCH, tag);
        assert_eq!(script.answer(&again).status(), StatusCode::NOT_MODIFIED);
        assert_eq!(module.answer(&again).status(), StatusCode::OK);
    }

    #[tokio::test]
    async fn it_goes_out_compressed_to_whoever_can_read_that() {
        let script = at("/halley/1.1.5/halley.js");
        let body = async |accepted| {
            let answer = script.answer(&asking(ACCEPT_ENCODING, accepted));
            assert_eq!(answer.headers()[VARY], "accept-encoding");
            let is_packed = answer.headers().contains_key(CONTENT_ENCODING);
            let Ok(body) = answer.into_body().collect().await;
            (is_packed, body.to_bytes())
        };
        let (_, plain) = body("identity").await;
        for accepted in ["gzip, deflate, br, zstd", "br;q=1.0, GZIP;q=0.8"] {
            let (is_packed, packed) = body(accepted).await;
            let mut text = Vec::new();
            GzDecoder::new(&packed[..])
                .read_to_end(&mut text)
                .expect("gzip");
            assert!(
                is_packed && text == plain && packed.len() < plain.len() / 2,
                "{accepted}"
            );
        }
        for refused in ["gzip;q=0", "gzip; q=0.0, br", "*;q=0", "br"] {
            assert_eq!(body(refused).await, (false, plain.clone()), "{refused}");
        }
    }
}
