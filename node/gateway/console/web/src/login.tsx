// The page of a user who is not logged in, if single sign-on is enabled.

import type { VNode } from 'preact';
import { Page } from './components/page';
import { ErrorText } from './components/text';
import { href, hrefWith } from './router';
import './styles/login.css';

export function LoginPage({ url, error }: { url: string; error?: Error }): VNode {
  return (
    <main class="login">
      <img src="icon.svg" alt="" width="48" height="48" />
      <Page title="Log in to Kontiki">
        <ErrorText error={error} />
        <a class="login-start" href={href(url, { page: hrefWith({}) })}>
          Log in with single sign-on
        </a>
        <a href="/password">Use a password</a>
      </Page>
    </main>
  );
}
