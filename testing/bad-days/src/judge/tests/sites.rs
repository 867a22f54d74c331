//! The rules for web sites, and for the reports of the mistakes that threaten them.

use super::*;
use crate::cast::{Template, Website};
use crate::chronicle::{Entrance, Origin, Visit};

const ENTRANCE: Entrance = Entrance::Port(10_200);

/// When the first instance is registered.
const REGISTERED: u64 = 5;

const BAD_TEMPLATE: Trouble = Trouble::BadTemplate(Template::BackendHead);

fn origin(website: Website, id: &str, entrance: Entrance) -> Origin {
    Origin {
        website,
        id: id.to_owned(),
        entrances: vec![entrance],
        registration: span(REGISTERED..REGISTERED),
        leaving: None,
        deregistered: None,
    }
}

impl Day {
    /// A day on which `blog-1` responds to a request in each second, beside an instance of another site.
    fn with_blog() -> Day {
        let mut day = Day::of(Service::Cart);
        day.0.sites.origins = vec![
            origin(Website::Blog, "blog-1", ENTRANCE),
            origin(Website::Kiosk, "kiosk-1", Entrance::Port(10_201)),
        ];

        for second in REGISTERED..END {
            let page = Ok("blog-1".to_owned());
            day.0.sites.visits.push(Visit { entrance: ENTRANCE, span: span(second..second), page });
        }
        day
    }

    fn visits_get(mut self, seconds: Range<u64>, page: Result<&str, &str>) -> Day {
        for second in seconds {
            let visit = &mut self.0.sites.visits[(second - REGISTERED) as usize];
            visit.page = page.map(str::to_owned).map_err(str::to_owned);
        }
        self
    }

    fn losing_visits(self, seconds: Range<u64>) -> Day {
        self.visits_get(seconds, Err("503"))
    }

    fn deregistering_blog(mut self, second: u64) -> Day {
        let blog = &mut self.0.sites.origins[0];
        blog.leaving = Some(Duration::from_secs(second));
        blog.deregistered = blog.leaving;
        self
    }
}

#[test]
#[ignore = "full tier: bad days"]
fn a_working_site_may_lose_no_single_request() {
    let lost = || Day::with_blog().losing_visits(20..21);

    Day::with_blog().breaks(&[]);
    lost().breaks(&[Rule::SitesKeepWorking]);
    Day::with_blog().visits_get(20..21, Ok("kiosk-1")).breaks(&[Rule::SitesKeepWorking]);

    lost().with(BAD_TEMPLATE, 10..40).breaks(&[Rule::SitesKeepWorking]);
    lost().with(Trouble::LabelsDiffer, 10..40).breaks(&[Rule::SitesKeepWorking]);
    lost().with(Trouble::Down(Node::Edge), 10..40).breaks(&[Rule::SitesKeepWorking]);

    lost().with(Trouble::CutOff(Node::Edge), 10..40).breaks(&[]);
    lost().with(Trouble::Restore, 10..11).breaks(&[]);
    lost().with(Trouble::Restore, 30..31).breaks(&[Rule::SitesKeepWorking]);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_new_site_must_work_once_the_edge_can_have_heard_of_it() {
    let closed_until = |second| Day::with_blog().losing_visits(REGISTERED..second);

    closed_until(25).breaks(&[]);
    closed_until(30).breaks(&[Rule::SitesAreFollowed]);
    closed_until(30).with(BAD_TEMPLATE, 1..40).breaks(&[Rule::SitesAreFollowed]);
    closed_until(30).with(Trouble::CutFromServers(Node::Edge), 1..15).breaks(&[]);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_deregistered_instance_must_leave_and_takes_its_entrance_with_it() {
    let served_until = |second| Day::with_blog().deregistering_blog(30).losing_visits(second..END);

    served_until(30).breaks(&[]);
    served_until(50).breaks(&[]);
    served_until(55).breaks(&[Rule::SitesAreFollowed]);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_bad_template_must_be_named_by_its_file_also_after_a_restart() {
    let day = || Day::of(Service::Cart).with_unreported(BAD_TEMPLATE, 5..60);
    let restarted = || day().with(Trouble::Left(Node::Edge), 26..28);
    let text = "a template cannot be used. Remedy: correct templates/HAPROXY_BACKEND_HEAD, line 5";

    day().reporting(24..60, "failing", text).breaks(&[]);
    day().reporting(5..60, "bad-input", "app cart: rejected").breaks(&[Rule::TroubleIsReported]);

    restarted().reporting(5..26, "failing", text).breaks(&[Rule::TroubleIsReported]);
    restarted().reporting(5..26, "failing", text).reporting(45..60, "failing", text).breaks(&[]);
}

#[test]
#[ignore = "full tier: bad days"]
fn labels_must_be_named_only_if_they_differ_for_long() {
    let day = |seconds| Day::of(Service::Cart).with_unreported(Trouble::LabelsDiffer, seconds);

    day(5..50).breaks(&[]);
    day(5..70).breaks(&[Rule::TroubleIsReported]);
    day(5..70).reporting(5..70, "bad-input", "no such label").breaks(&[Rule::TroubleIsReported]);
    day(5..70).reporting(54..70, "bad-input", "instances have different labels").breaks(&[]);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_connection_must_not_hang_on_a_dead_machine() {
    let closed_at = |second: Option<u64>| {
        let mut day = Day::of(Service::Billing).losing(Node::A2, 10);
        let closed = second.map(Duration::from_secs);
        day.0.held_connection = Some(crate::chronicle::HeldConnection { worker: Node::A2, closed });
        day
    };

    closed_at(Some(30)).breaks(&[]);
    closed_at(Some(40)).breaks(&[Rule::NothingHangs]);
    closed_at(None).breaks(&[Rule::NothingHangs]);
    closed_at(Some(60)).with(Trouble::Down(Node::Edge), 5..50).breaks(&[]);
}
