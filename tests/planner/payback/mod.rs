//! Goal: the payback strategy follows the application's metrics, move costs and placement rules.
//! Method: small services whose reports follow the moves, with results worked out by hand.

mod greedy;
mod lasting;
mod numbers;
mod places;
mod prices;
mod random;
mod service;
