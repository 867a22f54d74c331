//! The rules for routes.

use super::*;
use crate::chronicle::{Entrance, RouteCommand, RouteListing, RouteVisit, Target, Visit};

const ENTRANCE: Entrance = Entrance::Port(10_300);

/// When the route is set to blue, and when it is switched to green.
const SET: u64 = 5;
const SWITCHED: u64 = 40;

const BLUE: Result<&str, &str> = Ok("bazaar-blue");
const GREEN: Result<&str, &str> = Ok("bazaar-green");
const ERROR: Result<&str, &str> = Err("503");

impl Day {
    /// A day on which a proxy and the servers follow each command at once. Both are asked each second.
    fn with_route(proxy: Node) -> Day {
        let mut day = Day::of(Service::Cart);

        for second in 0..END {
            let span = span(second..second);
            let visit = Visit { entrance: ENTRANCE, span, page: Err(String::new()) };
            day.0.routes.visits.push(RouteVisit { proxy, visit });
            day.0.routes.listings.push(RouteListing { span, targets: BTreeMap::new() });
        }

        day.leading(SET, Some(Target::Blue)).leading(SWITCHED, Some(Target::Green))
    }

    fn leading(self, second: u64, target: Option<Target>) -> Day {
        let mut day = self.trying(second, target);
        day.0.routes.commands.last_mut().unwrap().confirmed = Some(Duration::from_secs(second));

        let page = target.and_then(Target::instance).ok_or("503");
        day.route_gives(second..END, page).route_is_listed(second..END, target)
    }

    /// A command that fails.
    fn trying(mut self, second: u64, target: Option<Target>) -> Day {
        let began = Duration::from_secs(second);
        let command =
            RouteCommand { entrance: ENTRANCE, target, server: Node::S2, began, confirmed: None };

        self.0.routes.commands.push(command);
        self
    }

    fn route_gives(mut self, seconds: Range<u64>, page: Result<&str, &str>) -> Day {
        for second in seconds {
            self.0.routes.visits[second as usize].visit.page =
                page.map(str::to_owned).map_err(str::to_owned);
        }
        self
    }

    fn route_is_listed(mut self, seconds: Range<u64>, target: Option<Target>) -> Day {
        for second in seconds {
            self.0.routes.listings[second as usize].targets =
                target.map(|target| (ENTRANCE.route_name(), target)).into_iter().collect();
        }
        self
    }
}

#[test]
#[ignore = "full tier: bad days"]
fn a_route_never_reaches_another_service_or_a_tag_before_its_switch() {
    let day = || Day::with_route(Node::Edge);
    let rival = || day().leading(60, Some(Target::Vacant)).route_gives(62..63, Ok("staging"));

    day().breaks(&[]);
    day().route_gives(30..31, GREEN).breaks(&[Rule::RoutesKeepTheirService]);

    rival().breaks(&[Rule::RoutesKeepTheirService]);
    rival().with(Trouble::CutOff(Node::Edge), 50..70).breaks(&[Rule::RoutesKeepTheirService]);
    rival().with(Trouble::Restore, 50..51).breaks(&[]);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_new_route_a_switch_and_a_removal_arrive_once_the_proxy_can_have_heard_of_them() {
    let day = || Day::with_route(Node::Edge);
    let blue_until = |second| day().route_gives(SWITCHED..second, BLUE);

    day().route_gives(SET..25, ERROR).breaks(&[]);
    day().route_gives(SET..30, ERROR).breaks(&[Rule::SwitchesArrive]);

    blue_until(60).breaks(&[]);
    blue_until(65).breaks(&[Rule::SwitchesArrive]);
    blue_until(65).with(Trouble::CutFromServers(Node::Edge), 35..50).breaks(&[]);

    day().leading(70, None).breaks(&[]);
    day().leading(70, None).route_gives(70..END, GREEN).breaks(&[Rule::SwitchesArrive]);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_switch_fails_no_request_but_the_tcp_proxy_ends_with_its_agent() {
    let lost = |proxy, second| Day::with_route(proxy).route_gives(second..second + 1, ERROR);

    lost(Node::Edge, 10).breaks(&[Rule::RoutesKeepWorking]);
    lost(Node::Edge, 41).breaks(&[Rule::RoutesKeepWorking]);
    lost(Node::Edge, 41).with(Trouble::Down(Node::Edge), 30..50).breaks(&[Rule::RoutesKeepWorking]);
    lost(Node::Edge, 41).with(Trouble::CutOff(Node::Edge), 30..50).breaks(&[]);

    lost(Node::A2, 41).breaks(&[Rule::RoutesKeepWorking]);
    lost(Node::A2, 41).with(Trouble::Down(Node::A2), 30..50).breaks(&[]);
}

#[test]
#[ignore = "full tier: bad days"]
fn an_acknowledged_route_is_listed_at_once_unless_the_catalog_went_back() {
    let day = || Day::with_route(Node::Edge);

    day().route_is_listed(20..21, None).breaks(&[Rule::RoutesLast]);
    day().route_is_listed(41..42, Some(Target::Blue)).breaks(&[Rule::RoutesLast]);
    day().route_is_listed(20..END, None).with(Trouble::Recovery, 15..20).breaks(&[]);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_failed_command_may_take_effect_for_as_long_as_its_server_can_hold_it() {
    let late = |failed| {
        let day = Day::with_route(Node::Edge).trying(failed, Some(Target::Successor));
        day.route_is_listed(70..END, Some(Target::Successor))
    };

    late(30).breaks(&[]);
    late(10).breaks(&[Rule::RoutesLast]);
    late(10).with(Trouble::Down(Node::S2), 9..50).breaks(&[]);
}
