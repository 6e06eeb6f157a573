//! What all pages for a browser have in common.

use maud::{DOCTYPE, Markup, html};

/// The style of all pages.
pub(crate) const STYLE: &str = include_str!("web.css");

/// Renders a whole HTML page. `head` has its style and scripts.
pub(crate) fn page(title: &str, head: Markup, body: Markup) -> String {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (title) " · deedbook" }
                link rel="icon" href="data:,";
                (head)
            }
            body { (body) }
        }
    };
    page.into_string()
}
