//! Containers on Debian's Docker daemon: the image, Docker checks, the source, and the tutorial.

mod checks;
mod image;
mod source;
mod tutorial;
