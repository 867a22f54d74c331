//! Containers on Debian's Docker daemon: the image, Docker checks, the source, `-docker`, and the tutorial.

mod checks;
mod image;
mod secured;
mod source;
mod tutorial;
