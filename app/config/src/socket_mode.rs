//! `unix_sockets.mode`, which should be a string of octal digits, but is often written as a number.

use crate::values::{Setting, Values};
use gocompat::tree::{Place, Value};

const KEY: &str = "unix_sockets.mode";

/// Turns `mode = 0660`, which the parser has converted to 432, into `mode = "660"`.
pub(super) fn restore_octal(settings: &mut [Setting], octal_numbers: &[Place]) {
    for Setting { tree, .. } in settings.iter_mut().filter(|setting| setting.key == KEY) {
        if let Value::Number(decimal) = &tree.value
            && octal_numbers.contains(&tree.place)
            && let Ok(mode) = decimal.parse::<u32>()
        {
            tree.value = Value::Text(format!("{mode:o}"));
        }
    }
}

/// The permissions of the sockets; `None` if they are not set or invalid.
pub(super) fn read(values: &mut Values<'_>, warnings: &mut Vec<String>) -> Option<u32> {
    let Setting { place, tree, .. } = values.find(KEY)?;

    // JSON has no octal numbers, so a generator writes 0660 as 432. A person writes 660.
    if let Value::Number(digits) = &tree.value
        && let Ok(value @ 1..=0o777) = digits.parse::<u32>()
    {
        let mode = match octal(digits) {
            Some(mode) if is_usual(mode) => mode,
            Some(mode) if !is_usual(value) => mode & value,
            _ => value,
        };
        warnings.push(format!(
            "{place}: {KEY} = {digits} may be decimal or octal, and is read as \"{mode:04o}\"; write it as a string"
        ));
        return Some(mode);
    }

    let mode = values.read(KEY, "an octal number such as \"0660\"", octal)?;
    if !is_usual(mode) {
        warnings.push(format!(
            "{place}: {KEY} \"{mode:04o}\" gives other users a permission that the owner or the group lacks; \
             a usual mode is \"0660\""
        ));
    }
    Some(mode)
}

fn octal(text: &str) -> Option<u32> {
    u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o7777)
}

/// Whether the owner may do all that the group may, and the group all that others may.
fn is_usual(mode: u32) -> bool {
    let [owner, group, others] = [6, 3, 0].map(|shift| (mode >> shift) & 0o7);
    group & !owner == 0 && others & !group == 0
}
