//! Shortens the table of symbols of a guided program, which with all of it is too large for an image.
//!
//! Invariant: a panic and a profile still name every function.

use std::{collections::BTreeSet, fs, path::Path, process::Command};

use crate::run::{output, run};

/// Names of tables, which neither a panic nor a profile shows.
const UNREAD: [&str; 2] = ["GCC_except_table*", "*__CALLSITE*"];
/// What begins the last part of a name that rustc has mangled: its length, and the letter before a hash.
const BEFORE_HASH: &str = "17h";
const HASH_DIGITS: usize = 16;

/// Changes `program` by these tools of LLVM, with a list that is left in `folder`.
pub(super) fn shorten(
    program: &Path,
    nm: &Path,
    objcopy: &Path,
    folder: &Path,
) -> anyhow::Result<()> {
    let mut list = Command::new(nm);
    list.args(["--defined-only", "--just-symbol-name"]);
    let names = output(list.arg(program))?;
    // A name may be given a new one only once.
    let names: BTreeSet<&str> = names.lines().collect();
    let renaming = |name| Some(format!("{name} {}\n", without_hash(name)?));
    let renamings: String = names.into_iter().filter_map(renaming).collect();
    let file = folder.join("symbols.renamed");
    fs::write(&file, renamings)?;
    let mut change = Command::new(objcopy);
    change.arg("--wildcard");
    change.args(UNREAD.map(|names| format!("--strip-symbol={names}")));
    run(change.arg("--redefine-syms").arg(file).arg(program))
}

/// The instances of a generic function differ only in their hashes: without them, their name is stored once.
fn without_hash(name: &str) -> Option<String> {
    // The last `E` ends the name; LLVM may have put a number behind it.
    let (parts, _number) = name.strip_prefix("_ZN")?.rsplit_once('E')?;
    let (path, hash) = parts.split_at_checked(parts.len().checked_sub(HASH_DIGITS)?)?;
    let path = path.strip_suffix(BEFORE_HASH)?;
    let is_hash = hash.bytes().all(|digit| digit.is_ascii_hexdigit());
    is_hash.then(|| format!("_ZN{path}E"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_hash_is_left_out() {
        for end in ["E", "E.4711", "E.llvm.12"] {
            let name = format!("_ZN6halley5Event3new17h312d7367573bbb60{end}");
            let short = without_hash(&name);
            assert_eq!(short.as_deref(), Some("_ZN6halley5Event3newE"), "{end}");
        }
        for other in [
            "mi_malloc",
            "_RNvNtCs1_3std2io5stdin",
            "_ZN6halley5Event3newE",
            "_ZN6halley17has_sixteen_moresE",
        ] {
            assert_eq!(without_hash(other), None, "{other}");
        }
    }
}
