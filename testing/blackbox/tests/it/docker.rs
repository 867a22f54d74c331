//! Containers on Debian's Docker daemon: the image, Docker checks, the source, `-docker`, and `examples/cluster`.

mod checks;
mod image;
mod secured;
mod source;
mod three_hosts;
